//! Any text as an inventory: parsing it and explaining its syntax errors never panics.

pub fn run(text: &str) {
    let _ = stead_plan::Lab::read_or_all(text);
}
