//! Nothing panics. Supervisors and tokio would hide it.

use std::cell::RefCell;

use super::{Check, violate};

pub const NAME: &str = "no-panic";

thread_local! {
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub fn watch_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        FIRST.set(FIRST.take().or_else(|| Some(panic.to_string().replace('\n', " "))));
        print(panic);
    }));
}

pub fn check_panics() -> Check {
    FIRST.take().map_or(Ok(()), |panic| violate(NAME, format!("a task {panic}")))
}
