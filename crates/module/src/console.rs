//! A module's page in the web console.

/// A page at `/NAME`, listed while the module runs. Pass it to [`Manifest::declare`](crate::Manifest::declare).
#[derive(Clone, Copy, Debug)]
pub struct ConsolePage {
    /// The text of the navigation link.
    pub title: &'static str,
    /// The name of one of the console's icons.
    pub icon: &'static str,
    /// An ES module whose default export renders the page. `gateways/web/assets/js/kit.js` describes its argument.
    pub script: &'static str,
}
