//! The names of a preview's objects, on which `ctl`, controllers and agents agree.

/// Marks the containers and volumes of a preview, with the value `true`.
pub const PREVIEW_LABEL: &str = "roadstead.preview";
/// Instead of the external secret `NAME`, a preview gets `NAME.preview`.
pub const SECRET_SUFFIX: &str = ".preview";

/// `shop-pr-12`.
pub fn stack_name(of: &str, label: &str) -> String {
    format!("{of}-{label}")
}

/// Whether a volume or network is named after this stack.
pub fn is_own_name(stack: &str, name: &str) -> bool {
    name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
}

/// How the names of the images that are made for it begin. No other stack's do.
pub fn image_prefix(stack: &str) -> String {
    format!("{stack}-preview/")
}
