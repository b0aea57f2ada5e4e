//! The three functions that the module exports.

use std::cell::RefCell;

use crate::session::Session;

#[derive(Default)]
struct Instance {
    session: Session,
    input: Vec<u8>,
    reply: Vec<u8>,
}

thread_local! {
    static INSTANCE: RefCell<Instance> = RefCell::default();
}

/// Makes room for the input of the next call, and returns its address.
#[unsafe(no_mangle)]
pub extern "C" fn reserve_input(length: usize) -> *mut u8 {
    INSTANCE.with_borrow_mut(|instance| {
        instance.input.resize(length, 0);
        instance.input.as_mut_ptr()
    })
}

/// Returns the length of the reply, or its negative if the reply is an error as JSON.
///
/// The input is a piece of a response (`call` 0), a piece of an audit log (1), or a request as JSON (2).
#[unsafe(no_mangle)]
pub extern "C" fn run_call(call: u32) -> isize {
    INSTANCE.with_borrow_mut(|Instance { session, input, reply }| {
        let outcome = match call {
            0 => session.read_response(input),
            1 => session.read_log(input),
            _ => session.answer_request(input),
        };
        let sign = if outcome.is_ok() { 1 } else { -1 };
        *reply = outcome.unwrap_or_else(|error| {
            let (code, hint) = (error.code.to_string(), error.code.hint());
            serde_json::json!({ "code": code, "message": error.message, "hint": hint }).to_string().into_bytes()
        });
        sign * reply.len().cast_signed()
    })
}

/// The address of the last call's reply.
#[unsafe(no_mangle)]
pub extern "C" fn locate_reply() -> *const u8 {
    INSTANCE.with_borrow(|instance| instance.reply.as_ptr())
}
