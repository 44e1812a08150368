//! Spares the compiler from proving again and again that the member's shared parts are `Send` and `Sync`.
//!
//! It walks all types that they contain for each method of an `#[async_trait]`, whose bounds on lifetimes keep it from
//! caching the result. For the gRPC services, that took most of their time to compile.

/// Implements `Send` and `Sync` for a struct, and proves once that all its fields, which must be listed, are both.
#[macro_export]
macro_rules! thread_safe {
    ($name:ident { $($field:ident),+ $(,)? }) => {
        #[allow(unsafe_code)]
        const _: () = {
            // SAFETY: this is what the compiler would derive. `_all_fields` compiles only if no field is missing, and
            // each is `Send` and `Sync`.
            unsafe impl Send for $name {}
            // SAFETY: as above.
            unsafe impl Sync for $name {}

            fn _all_fields($name { $($field),+ }: &$name) {
                fn is_thread_safe<T: Send + Sync>(_: &T) {}
                $(is_thread_safe($field);)+
            }
        };
    };
}
