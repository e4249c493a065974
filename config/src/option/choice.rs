//! `choice!`: declares an enum as the type of a configuration option whose value is one of a few
//! fixed words.

/// Implements `Kind` (the trait for types of configuration options) for an enum. The first form of
/// the macro also defines the enum; the second form is for enums that the crate `model` defines.
macro_rules! choice {
    (
        $(#[$about:meta])*
        pub enum $Choice:ident {
            $($(#[$doc:meta])* $Variant:ident = $word:literal,)+
        }
    ) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $Choice { $($(#[$doc])* $Variant,)+ }
        choice!(impl $Choice { $($Variant = $word,)+ });
    };
    (impl $Choice:ident { $($Variant:ident = $word:literal,)+ }) => {
        impl $crate::option::Kind for $Choice {
            type Type = Self;
            const CHOICE: bool = true;
            fn describe() -> String {
                $crate::option::choice::one_of(&[$($word),+])
            }
            fn read(raw: &$crate::option::raw::Raw) -> Result<Self, $crate::option::Misfit> {
                let $crate::option::raw::Raw::Text(word) = raw else {
                    return Err($crate::option::not_a::<Self>());
                };
                match word.to_ascii_lowercase().as_str() {
                    $($word => Ok(Self::$Variant),)+
                    _ => Err($crate::option::not_a::<Self>()),
                }
            }
            fn write(value: &Self) -> $crate::option::raw::Raw {
                $crate::option::raw::Raw::from(match value { $(Self::$Variant => $word,)+ })
            }
        }
    };
}
pub(crate) use choice;

/// Formats the allowed values of an option for messages and documentation.
pub(crate) fn one_of(values: &[&str]) -> String {
    let quoted: Vec<_> = values.iter().map(|word| format!("`{word}`")).collect();
    format!("one of {}", quoted.join(", "))
}
