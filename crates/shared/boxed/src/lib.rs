//! The attribute `boxed`, which other crates use as `swarm_base::boxed`.
//!
//! The libraries `async-trait` and `async-recursion` do the same job, but give each function bounds such as
//! `'life0: 'async_trait`. The compiler can't share what it has proved under such bounds, so for each function it proves
//! anew that all types within the engine or the manager are `Send`. Here a function has one lifetime and no bounds.

use proc_macro::{Span, TokenStream};
use quote::{ToTokens as _, format_ident};
use syn::visit_mut::{self, VisitMut};
use syn::{
    Block, FnArg, ImplItem, Item, Lifetime, ParenthesizedGenericArguments, Pat, ReceiverKind,
    ReturnType, Signature, Stmt, TraitItem, Type, TypeFnPtr, TypeReference, parse_macro_input,
    parse_quote,
};

/// Makes an `async fn` return a boxed future that is `Send`. On a trait or an `impl`, it applies to each `async fn`.
///
/// A trait with such methods can be used as `dyn Trait`. The attribute must be on the trait and on its implementations.
///
/// A boxed future is also compiled only once, whereas a plain one is compiled again in every crate that awaits it,
/// together with all futures that it awaits. So the attribute belongs on large functions that several crates reach.
#[proc_macro_attribute]
pub fn boxed(_arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    match &mut item {
        Item::Fn(function) => rewrite(&mut function.sig, Some(&mut function.block)),
        Item::Trait(declaration) => {
            for member in &mut declaration.items {
                if let TraitItem::Fn(method) = member {
                    rewrite(&mut method.sig, method.default.as_mut());
                }
            }
        }
        Item::Impl(implementation) => {
            for member in &mut implementation.items {
                if let ImplItem::Fn(method) = member {
                    rewrite(&mut method.sig, Some(&mut method.block));
                }
            }
        }
        other => {
            let error = syn::Error::new_spanned(other, "expected a function, a trait or an impl");
            return error.into_compile_error().into();
        }
    }
    item.into_token_stream().into()
}

/// Turns `async fn f(&self, a: &A) -> R` into `fn f<'future>(&'future self, a: &'future A) -> BoxFuture<'future, R>`.
fn rewrite(signature: &mut Signature, body: Option<&mut Block>) {
    if signature.asyncness.take().is_none() {
        return;
    }
    let lifetime = name_lifetimes(signature);
    let output: Type = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    signature.output = parse_quote! {
        -> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = #output> + Send + #lifetime>>
    };
    let Some(body) = body else { return };
    let arguments = signature.inputs.iter_mut().enumerate();
    let moves = Vec::from_iter(arguments.flat_map(|(index, input)| move_into_future(index, input)));
    let statements = &body.stmts;
    body.stmts = parse_quote! {
        ::std::boxed::Box::pin(async move {
            // An async block can't declare its type, which `?` and coercions need. Its first `return` sets the type.
            #[allow(unreachable_code, reason = "the type may be `!`")]
            if let ::std::option::Option::Some(output) = ::std::option::Option::None::<#output> {
                return output;
            }
            #(#moves)*
            #(#statements)*
        })
    };
}

/// Gives all elided lifetimes of a signature one name. Returns the lifetime of the function's future.
fn name_lifetimes(signature: &mut Signature) -> Lifetime {
    let mut naming = Naming { lifetime: parse_quote!('future), is_used: false };
    signature.inputs.iter_mut().for_each(|input| naming.visit_fn_arg_mut(input));
    if !naming.is_used {
        return parse_quote!('static);
    }
    naming.visit_return_type_mut(&mut signature.output);
    let lifetime = naming.lifetime;
    signature.generics.params.insert(0, parse_quote!(#lifetime));
    lifetime
}

/// Returns the statements that move an argument into the future. As in an `async fn`, the argument then lives as long as
/// the future, even if the body uses none or only a part of it.
fn move_into_future(index: usize, input: &mut FnArg) -> Vec<Stmt> {
    match input {
        FnArg::Receiver(receiver) => {
            let receiver = receiver.self_token;
            parse_quote!(let _ = &#receiver;)
        }
        FnArg::Typed(argument) => {
            let name = format_ident!("argument_{index}", span = Span::mixed_site().into());
            let pattern: Pat = std::mem::replace(&mut argument.pat, parse_quote!(#name));
            parse_quote!(let _ = &#name; let #pattern = #name;)
        }
    }
}

/// Replaces elided lifetimes with a named one.
struct Naming {
    lifetime: Lifetime,
    is_used: bool,
}

impl VisitMut for Naming {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.lifetime.clone();
            self.is_used = true;
        }
    }

    fn visit_receiver_kind_mut(&mut self, receiver: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime, _) = receiver {
            lifetime.get_or_insert_with(|| parse_quote!('_));
        }
        visit_mut::visit_receiver_kind_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('_));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    // The lifetimes in `Fn(&str)` and `fn(&str)` belong to each call of that function.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {
    }

    fn visit_type_fn_ptr_mut(&mut self, _: &mut TypeFnPtr) {}
}
