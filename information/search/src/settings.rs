//! The module's settings.

stead_module::settings! {
    /// Search and questions.
    pub struct Settings in "search" {
        /// The model that answers [questions](search.md#questions). Unset, it is the only chat model that is
        /// not external.
        live chat_model: Option<String> = None;
        /// The languages of [scans](search.md#scans-and-photos), such as `deu+eng`. Unset, they are all that
        /// Tesseract has, which may be up to six.
        live ocr_languages: Option<String> = None;
        /// Whether Tesseract also reads pictures, such as photographed letters. Each takes seconds on each node.
        live ocr_pictures: bool = true;
    }
}
