//! Attributes that shorten the build. They change nothing in what a function does.

mod compile_once;

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{
    FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Lifetime, parse_macro_input, parse_quote, visit_mut::VisitMut,
};

/// Compiles an `async fn` in the crate that defines it.
///
/// rustc compiles a future, and all that it awaits, in each crate that polls it. With this attribute callers poll only
/// a box. That costs an allocation for each call, so it is meant for large functions that run seldom, such as a node's
/// start.
///
/// ```
/// use greylag_macros::compile_once;
///
/// struct Text(String);
///
/// impl Text {
///     #[compile_once]
///     async fn new(mut start: String) -> Self {
///         start.push('a');
///         Self(start)
///     }
///
///     #[compile_once]
///     async fn append(&mut self, (word, end): (&str, char)) {
///         self.0 += &format!("{word}{end}");
///     }
/// }
///
/// #[compile_once]
/// async fn write(word: &str) -> String {
///     let mut text = Text::new(String::new()).await;
///     text.append((word, '!')).await;
///     text.0
/// }
///
/// assert_eq!(futures::executor::block_on(write("b")), "ab!");
/// ```
///
/// The future must be `Send`. The function cannot be generic, or return what it borrows. In an `impl` block, it must
/// take `self` or have `Self` in its signature.
#[proc_macro_attribute]
pub fn compile_once(_: TokenStream, item: TokenStream) -> TokenStream {
    compile_once::expand(parse_macro_input!(item as ImplItemFn))
}

/// Outlines the bodies of an `#[async_trait]` implementation: moves each to a method without bounds on lifetimes.
///
/// Under such bounds rustc proves that a future is `Send` without its cache. That takes seconds for each method that
/// holds a large type: a node's handles, or a plan of DataFusion, which contains the whole syntax tree of SQL.
///
/// ```
/// use async_trait::async_trait;
/// use greylag_macros::outline_futures;
///
/// #[async_trait]
/// trait Log {
///     async fn append(&mut self, pair: (&str, char), unused: &u8) -> &'static str;
/// }
///
/// struct Text(String);
///
/// #[async_trait]
/// #[outline_futures]
/// impl Log for Text {
///     async fn append(&mut self, (word, end): (&str, char), _: &u8) -> &'static str {
///         self.0 += &format!("{word}{end}");
///         "done"
///     }
/// }
///
/// let mut text = Text("a".into());
/// assert_eq!(futures::executor::block_on(text.append(("b", '!'), &0)), "done");
/// assert_eq!(text.0, "ab!");
/// ```
///
/// The methods cannot have type parameters, or return what they borrow.
#[proc_macro_attribute]
pub fn outline_futures(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut block = parse_macro_input!(item as ItemImpl);
    let is_async = |method: &ImplItemFn| method.sig.generics.lifetimes().any(|name| name.lifetime.ident == FUTURE);
    let outlined: Vec<_> = (block.items.iter_mut())
        .filter_map(|item| match item {
            ImplItem::Fn(method) if is_async(method) => Some(outline_method(method)),
            _ => None,
        })
        .collect();
    if outlined.is_empty() {
        return quote!(compile_error!("`#[outline_futures]` belongs below `#[async_trait]`");).into();
    }
    let (ty, (generics, _, bounds)) = (&block.self_ty, block.generics.split_for_impl());
    quote!(#block impl #generics #ty #bounds { #(#outlined)* }).into()
}

/// The lifetime that `async_trait` gives a method's future.
const FUTURE: &str = "async_trait";

/// Returns a new method with the body, and leaves a call of it.
fn outline_method(method: &mut ImplItemFn) -> ImplItemFn {
    let name = format_ident!("outlined_{}", method.sig.ident);
    let mut outlined = method.clone();
    MergedLifetimes(method.sig.generics.lifetimes().map(|name| name.lifetime.ident.clone()).collect())
        .visit_impl_item_fn_mut(&mut outlined);
    (outlined.sig.ident, outlined.sig.generics) = (name.clone(), parse_quote!(<'async_trait>));
    // The trait has chosen the arguments.
    outlined.attrs.push(parse_quote!(#[allow(clippy::too_many_arguments)]));
    let arguments = method.sig.inputs.iter_mut().enumerate().map(|(at, input)| match input {
        FnArg::Receiver(receiver) => Ident::from(receiver.self_token),
        FnArg::Typed(typed) => {
            let argument = format_ident!("argument{at}");
            *typed.pat = parse_quote!(#argument);
            argument
        }
    });
    method.block = parse_quote!({ Self::#name(#(#arguments),*) });
    outlined
}

/// Replaces these lifetimes with the future's, which all of them outlive.
struct MergedLifetimes(Vec<Ident>);

impl VisitMut for MergedLifetimes {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if self.0.contains(&lifetime.ident) {
            lifetime.ident = Ident::new(FUTURE, lifetime.span());
        }
    }
}
