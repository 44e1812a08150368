//! Lists a crate's public items, from the JSON that rustdoc writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use public_api::PublicItem;
use serde_json::Value;

/// Programs rely on `Send`, `Sync` and `Unpin`. These other automatic traits would only tie down private fields.
const IGNORED_TRAITS: [&str; 3] = ["::Freeze for ", "UnwindSafe for ", "::UnsafeUnpin for "];

/// A type, field, variant, function, implementation or re-export.
pub struct Item {
    /// Its declaration, with full paths.
    pub line: String,
    /// Whether it is a struct or an enum whose parts a program can list completely, in a literal or a `match`.
    pub is_exhaustive_type: bool,
    /// The declaration of the item that programs can list completely, if this is one of its parts.
    pub part_of_exhaustive: Option<String>,
    /// The path of the item in a module that this is, or belongs to.
    owner: String,
    /// The paths that it mentions or re-exports; one that ends with `*` stands for a whole module.
    mentions: Vec<String>,
}

/// The declarations of `items`, sorted.
pub fn lines(items: &[Item]) -> BTreeSet<&str> {
    items.iter().map(|item| item.line.as_str()).collect()
}

/// All items of the crate in the file `main`, and those of the crates in `others` that a program can reach through them.
pub fn with_reexports(main: &Path, others: &[impl AsRef<Path>]) -> Result<Vec<Item>> {
    let mut unreached: BTreeMap<String, Vec<Item>> = BTreeMap::new();
    for file in others {
        for item in read(file.as_ref())? {
            unreached.entry(item.owner.clone()).or_default().push(item);
        }
    }
    let mut pending = read(main)?;
    let mut reached = Vec::new();
    while let Some(item) = pending.pop() {
        for path in &item.mentions {
            match path.strip_suffix('*') {
                Some(module) => {
                    let within = unreached.extract_if(.., |owner, _| owner.starts_with(module));
                    pending.extend(within.flat_map(|(_, items)| items));
                }
                None => pending.extend(unreached.remove(path).into_iter().flatten()),
            }
        }
        reached.push(item);
    }
    Ok(reached)
}

fn read(file: &Path) -> Result<Vec<Item>> {
    let json: Value =
        serde_json::from_slice(&fs::read(file).with_context(|| format!("can't read {}", file.display()))?)?;
    let api =
        public_api::Builder::from_rustdoc_json(file).omit_blanket_impls(true).build().with_context(|| {
            format!(
                "can't read format {} of rustdoc's JSON: update public-api in Cargo.toml",
                json["format_version"]
            )
        })?;
    let by_id: BTreeMap<u32, &PublicItem> = api.items().map(|item| (item.id().0, item)).collect();
    let parent_of = |item: &PublicItem| by_id.get(&item.parent_id()?.0).copied();
    let facts = |item: &PublicItem| Facts(&json["index"][item.id().0.to_string()]);
    let path_of = |id: &Value| {
        let parts = json["paths"][id.to_string()]["path"].as_array()?;
        Some(parts.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("::"))
    };
    let line_of = |item: &PublicItem| {
        format!("{item}{}", if facts(item).has_private_fields() { " { .. }" } else { "" })
    };

    let mut items = Vec::new();
    for item in api.items() {
        let line = line_of(item);
        let parent = parent_of(item);
        // The line of the implementation stands for all its methods.
        let implements_trait = parent.is_some_and(|parent| facts(parent).is_trait_impl());
        if (implements_trait && facts(item).is("function"))
            || IGNORED_TRAITS.iter().any(|name| line.contains(name))
        {
            continue;
        }
        let mut owner = item;
        while let Some(parent) = parent_of(owner).filter(|parent| !facts(parent).is("module")) {
            owner = parent;
        }
        let own = facts(item);
        let import = &own.0["inner"]["use"];
        let reexported =
            path_of(&import["id"]).map(|path| if import["is_glob"] == true { path + "::*" } else { path });
        // A conversion from a message doesn't give programs that message.
        let text = if own.is_trait_impl() { "" } else { &line };
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        items.push(Item {
            is_exhaustive_type: (own.is("struct") || own.is("enum")) && own.is_exhaustive(),
            part_of_exhaustive: parent
                .filter(|parent| own.is_part() && facts(parent).is_exhaustive())
                .map(line_of),
            owner: path_of(&owner.id().0.into()).unwrap_or_default(),
            mentions: words.filter(|word| word.contains("::")).map(str::to_owned).chain(reexported).collect(),
            line,
        });
    }
    Ok(items)
}

/// What rustdoc knows of an item beyond its declaration.
struct Facts<'a>(&'a Value);

impl Facts<'_> {
    fn is(&self, kind: &str) -> bool {
        self.0["inner"].get(kind).is_some()
    }

    fn is_trait_impl(&self) -> bool {
        !self.0["inner"]["impl"]["trait"].is_null()
    }

    /// A field, a variant, or a method that every implementation of its trait must have.
    fn is_part(&self) -> bool {
        self.is("struct_field") || self.is("variant") || self.0["inner"]["function"]["has_body"] == false
    }

    fn has_private_fields(&self) -> bool {
        let kind = &self.0["inner"]["struct"]["kind"];
        kind["plain"]["has_stripped_fields"] == true
            || kind["tuple"].as_array().is_some_and(|fields| fields.contains(&Value::Null))
    }

    fn is_exhaustive(&self) -> bool {
        let is_marked = self.0["attrs"].as_array().is_some_and(|all| all.contains(&"non_exhaustive".into()));
        !is_marked && !self.has_private_fields()
    }
}
