//! Expands `#[compile_once]` into three functions: the caller's, one that boxes the future, and one with the body.

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::{
    FnArg, Ident, ImplItemFn, Lifetime, Pat, Receiver, ReceiverKind, ReturnType, Signature, TypeReference, Visibility,
    parse_quote,
    visit_mut::{self, VisitMut},
};

pub(crate) fn expand(function: ImplItemFn) -> TokenStream {
    if function.sig.asyncness.is_none() || !function.sig.generics.params.is_empty() {
        return quote!(compile_error!("`#[compile_once]` belongs above an `async fn` without generics");).into();
    }
    let body_name = format_ident!("{}_body", function.sig.ident);
    let boxed_name = format_ident!("{}_boxed", function.sig.ident);
    let owner = if is_associated(&function.sig) { quote!(Self::) } else { quote!() };

    let mut body = function.clone();
    body.attrs.retain(|attribute| !attribute.path().is_ident("doc"));
    body.vis = Visibility::Inherited;
    body.sig.ident = body_name.clone();

    let mut outer = function;
    let arguments: Vec<Ident> = outer.sig.inputs.iter_mut().enumerate().map(name_argument).collect();
    outer.block = parse_quote!({ #owner #boxed_name(#(#arguments),*).await });

    let boxed = box_signature(&outer.sig, boxed_name);
    quote! {
        #outer

        #[inline(never)]
        #boxed {
            ::std::boxed::Box::pin(#owner #body_name(#(#arguments),*))
        }

        #body
    }
    .into()
}

/// An attribute cannot see the block around its function, so the signature has to show that it is in an `impl`.
fn is_associated(signature: &Signature) -> bool {
    let text = signature.to_token_stream().to_string();
    signature.receiver().is_some() || text.split(|letter: char| !letter.is_alphanumeric()).any(|word| word == "Self")
}

/// Replaces the parameter's pattern with a plain name, and returns that name.
fn name_argument((position, parameter): (usize, &mut FnArg)) -> Ident {
    match parameter {
        FnArg::Receiver(receiver) => {
            receiver.mutability = None;
            Ident::from(receiver.self_token)
        }
        FnArg::Typed(typed) => {
            let name = match &*typed.pat {
                Pat::Ident(pattern) => pattern.ident.clone(),
                _ => format_ident!("argument{position}"),
            };
            *typed.pat = parse_quote!(#name);
            name
        }
    }
}

/// The signature of a plain function that takes the same arguments and returns the future in a box.
fn box_signature(original: &Signature, name: Ident) -> Signature {
    let output = match &original.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    let mut signature = original.clone();
    for parameter in &mut signature.inputs {
        BorrowForFuture.visit_fn_arg_mut(parameter);
    }
    signature.asyncness = None;
    signature.ident = name;
    signature.generics = parse_quote!(<'future>);
    signature.output = parse_quote! {
        -> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = #output> + Send + 'future>>
    };
    signature
}

/// Gives the future's lifetime to each reference that names none.
struct BorrowForFuture;

impl BorrowForFuture {
    fn name(lifetime: &mut Option<Lifetime>) {
        lifetime.get_or_insert_with(|| parse_quote!('future));
    }
}

impl VisitMut for BorrowForFuture {
    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            Self::name(lifetime);
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        Self::name(&mut reference.lifetime);
        visit_mut::visit_type_reference_mut(self, reference);
    }
}
