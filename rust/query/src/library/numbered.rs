//! Enumerations that are stored as bytes.

/// Defines an enumeration whose variants are numbered from zero, with `from_u8` to read such a number.
macro_rules! numbered {
    ($(#[$meta:meta])* $name:ident { $($(#[$item_meta:meta])* $item:ident),* $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum $name { $($(#[$item_meta])* $item),* }
        impl $name {
            /// The variant with this discriminant. It compiles to a range check, and panics for any other number.
            #[inline]
            pub fn from_u8(number: u8) -> $name {
                match number {
                    $(number if number == $name::$item as u8 => $name::$item,)*
                    _ => panic!(concat!("no ", stringify!($name), " of number {}"), number),
                }
            }
        }
    };
}

pub(crate) use numbered;
