//! Roadstead's keys as a page of the manual.

use super::fields::{self, Field, Kind};
use super::{ALL, Extension, ROUTE};

pub(super) const NOTICE: &str = "Generated from ctl/compose/src/extension.rs; UPDATE_EXPECT=1 cargo test --workspace --lib the_reference rewrites it.";

const INTRODUCTION: &str = "\
# Roadstead's keys in Compose files

Docker Compose ignores keys that start with `x-`, so a file that has them still runs there. `ctl deploy` warns of a key that looks like one of
these but is misspelt or misplaced.

## Completion in an editor

Copy [compose.schema.json](compose.schema.json) beside your Compose file. Editors that use the YAML language server find it by this first line:

```yaml
# yaml-language-server: $schema=./compose.schema.json
```

In CI, run `check-jsonschema --schemafile compose.schema.json compose.yaml`. The schema checks names and types inside the keys on this page, and lets
all other keys pass. `ctl stack plan` checks the whole file.";

const ROUTE_MERGING: &str = "\
Keys may have `-` for `_`, as in the string form. An override file or `extends` merges a mapping into a mapping, key by key, and appends a list to
a list, also that of `allow_ip`. Any other value, and one tagged `!override`, replaces the earlier one.";

const DRIVER: &str = "\
## Options of volumes

The `driver_opts` of a volume with `driver: cluster`. The keys of `x-backup` may stand here too, as `backup-to` and so on.";

/// The page, in Markdown.
pub fn keys_reference() -> String {
    let mut blocks = vec![format!("<!-- {NOTICE} -->"), INTRODUCTION.to_owned()];
    for Extension { name, place, fields, about, example, .. } in ALL {
        blocks.push(format!("## {name}\n\n{about}. It belongs in {}.", place.describe()));
        blocks.push(format!("```yaml\n{name}: {example}\n```"));
        blocks.extend((!fields.is_empty()).then(|| table(fields)));
        blocks.extend((*name == ROUTE).then(|| ROUTE_MERGING.to_owned()));
    }
    blocks.extend([DRIVER.to_owned(), table(fields::CLUSTER_DRIVER)]);
    blocks.join("\n\n") + "\n"
}

fn table(fields: &[Field]) -> String {
    let row = |field: &Field| format!("| `{}` | {} | {} |", field.name, describe(field.kind), field.about);
    format!(
        "| key | value | meaning |\n|---|---|---|\n{}",
        fields.iter().map(row).collect::<Vec<_>>().join("\n")
    )
}

fn describe(kind: Kind) -> String {
    let text = match kind {
        Kind::Text => "string",
        Kind::Scalar => "single value",
        Kind::Flag => "boolean",
        Kind::Off => "`false`",
        Kind::Count => "whole number",
        Kind::Duration => "duration",
        Kind::Word(words) => return format!("`{}`", words.join("`, `")),
        Kind::Texts => "string or list",
        Kind::Headers => "mapping",
    };
    text.to_owned()
}
