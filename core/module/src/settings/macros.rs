//! The macro that declares a section of settings.

/// Declares a struct of settings, with `Default`, [`Section`](crate::settings::Section) and a `Debug` that omits secrets.
///
/// A field is `SCOPE NAME: TYPE = DEFAULT, OPTION(..), ..;`, and its doc comment is its entry in the reference.
/// The [scope](crate::settings::Scope) is `local`, `shared` or `live`. The options are `range`, `format` and `secret`
/// of [`Setting`](crate::settings::Setting). The table `""` is the top level of the file.
///
/// `check FUNCTION;` after the struct adds a `fn(&Self) -> Result<(), String>` for further rules. Start its errors
/// with the setting's full name to get a line number.
#[macro_export]
macro_rules! settings {
    (@scope local) => { $crate::settings::Scope::Local };
    (@scope shared) => { $crate::settings::Scope::Shared };
    (@scope live) => { $crate::settings::Scope::Live };
    (
        $(#[$meta:meta])*
        $vis:vis struct $name:ident in $table:literal {$(
            $(#[doc = $doc:literal])+
            $scope:ident $field:ident: $type:ty = $default:expr $(, $option:ident($($argument:expr),*))*;
        )+}
        $(check $check:expr;)?
    ) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq)]
        $vis struct $name {
            $($(#[doc = $doc])+ pub $field: $type,)+
        }

        impl ::std::default::Default for $name {
            fn default() -> Self {
                Self { $($field: $default,)+ }
            }
        }

        impl ::std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                let mut settings = <Self as $crate::settings::Section>::settings().into_iter();
                let mut output = formatter.debug_struct(stringify!($name));
                $(if settings.next().is_some_and(|setting| !setting.secret) {
                    output.field(stringify!($field), &self.$field);
                })+
                output.finish()
            }
        }

        impl $crate::settings::Section for $name {
            fn settings() -> ::std::vec::Vec<$crate::settings::Setting> {
                let default = Self::default();
                vec![$(
                    $crate::settings::Setting::new(
                        $table,
                        stringify!($field),
                        $crate::settings!(@scope $scope),
                        &default.$field,
                        concat!($($doc),+),
                    )$(.$option($($argument),*))*,
                )+]
            }

            fn read(values: &$crate::settings::Values) -> ::std::result::Result<Self, ::std::string::String> {
                let section = Self { $($field: values.field($table, stringify!($field), $default)?,)+ };
                $($check(&section)?;)?
                Ok(section)
            }
        }
    };
}
