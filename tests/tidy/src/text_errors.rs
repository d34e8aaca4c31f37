//! Refuses text as an error in the interfaces of `core/`. A caller must be able to tell what failed without parsing a
//! message.
//!
//! An interface is a function with any `pub`, a method of a trait, or a field of a type with any `pub`. The rule looks into
//! nested types and closures' signatures. It follows type aliases by their name, across all of `core/`.

use crate::Tree;
use std::collections::BTreeSet;
use syn::{
    GenericArgument, ItemType, PathArguments, PathSegment, Signature, Type, Visibility,
    visit::{self, Visit},
};

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut files = Vec::new();
    let mut findings = Vec::new();
    for (path, text) in
        tree.rust_sources().filter(|(path, _)| path.starts_with("core/") && path.contains("/src/"))
    {
        match syn::parse_file(text) {
            Ok(file) => files.push((path, file)),
            Err(error) => findings.push(format!("{path}: {error}")),
        }
    }
    let mut aliases = Aliases::default();
    files.iter().for_each(|(_, file)| aliases.visit_file(file));
    let names = Names::resolve(&aliases.0);
    for (path, file) in &files {
        let mut interfaces = Interfaces { names: &names, offenders: Vec::new() };
        interfaces.visit_file(file);
        let describe = |name| format!("{path}: {name} has a Result whose error is a String");
        findings.extend(interfaces.offenders.into_iter().map(describe));
    }
    findings
}

#[derive(Default)]
struct Aliases<'a>(Vec<&'a ItemType>);

impl<'a> Visit<'a> for Aliases<'a> {
    fn visit_item_type(&mut self, alias: &'a ItemType) {
        self.0.push(alias);
    }
}

struct Names {
    /// `String` and its aliases.
    texts: BTreeSet<String>,
    /// The aliases of types that contain a result with such an error.
    results: BTreeSet<String>,
}

impl Names {
    fn resolve(aliases: &[&ItemType]) -> Names {
        let mut names = Names { texts: BTreeSet::from(["String".to_owned()]), results: BTreeSet::new() };
        // Each pass resolves at least one more link of a chain of aliases.
        for _ in aliases {
            for alias in aliases {
                if names.is_text(&alias.ty) {
                    names.texts.insert(alias.ident.to_string());
                } else if names.occur(|search| search.visit_type(&alias.ty)) {
                    names.results.insert(alias.ident.to_string());
                }
            }
        }
        names
    }

    /// True for `String`, also within an `Option` or a `Box`.
    fn is_text(&self, ty: &Type) -> bool {
        let Type::Path(ty) = ty else { return false };
        ty.path.segments.last().is_some_and(|last| match last.ident.to_string().as_str() {
            "Option" | "Box" => argument(last, 0).is_some_and(|inner| self.is_text(inner)),
            name => self.texts.contains(name),
        })
    }

    /// True if `walk` leads past a result with text as its error.
    fn occur(&self, walk: impl FnOnce(&mut Search<'_>)) -> bool {
        let mut search = Search { names: self, is_found: false };
        walk(&mut search);
        search.is_found
    }
}

fn argument(segment: &PathSegment, index: usize) -> Option<&Type> {
    let PathArguments::AngleBracketed(arguments) = &segment.arguments else { return None };
    match arguments.args.iter().nth(index)? {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    }
}

struct Search<'a> {
    names: &'a Names,
    is_found: bool,
}

impl Visit<'_> for Search<'_> {
    fn visit_path_segment(&mut self, segment: &PathSegment) {
        self.is_found |= match argument(segment, 1) {
            Some(error) if segment.ident == "Result" => self.names.is_text(error),
            _ => self.names.results.contains(&segment.ident.to_string()),
        };
        visit::visit_path_segment(self, segment);
    }
}

struct Interfaces<'a> {
    names: &'a Names,
    offenders: Vec<String>,
}

impl Interfaces<'_> {
    fn check(&mut self, name: &syn::Ident, walk: impl FnOnce(&mut Search<'_>)) {
        if self.names.occur(walk) {
            self.offenders.push(name.to_string());
        }
    }

    fn check_function(&mut self, signature: &Signature) {
        self.check(&signature.ident, |search| search.visit_signature(signature));
    }
}

fn is_public(visibility: &Visibility) -> bool {
    !matches!(visibility, Visibility::Inherited)
}

impl Visit<'_> for Interfaces<'_> {
    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        if is_public(&function.vis) {
            self.check_function(&function.sig);
        }
    }

    fn visit_item_impl(&mut self, block: &syn::ItemImpl) {
        for item in &block.items {
            match item {
                syn::ImplItem::Fn(method) if block.trait_.is_some() || is_public(&method.vis) => {
                    self.check_function(&method.sig);
                }
                // `FromStr` and `TryFrom` name their error in an associated type.
                syn::ImplItem::Type(error)
                    if (error.ident == "Err" || error.ident == "Error") && self.names.is_text(&error.ty) =>
                {
                    self.offenders.push(error.ident.to_string());
                }
                _ => {}
            }
        }
    }

    fn visit_trait_item_fn(&mut self, method: &syn::TraitItemFn) {
        self.check_function(&method.sig);
    }

    fn visit_item_struct(&mut self, item: &syn::ItemStruct) {
        let fields = item.fields.iter().filter(|field| is_public(&field.vis));
        self.check(&item.ident, |search| fields.for_each(|field| search.visit_field(field)));
    }

    fn visit_item_enum(&mut self, item: &syn::ItemEnum) {
        if is_public(&item.vis) {
            self.check(&item.ident, |search| search.visit_item_enum(item));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALIASES: &str =
        "pub type Found = Option<Listed>; type Listed = Result<u8, Why>; type Why = String;";

    fn findings(path: &str, code: &str) -> Vec<String> {
        check(&Tree::of_files(&[("core/b/src/lib.rs", ALIASES), (path, code)]))
    }

    #[test]
    fn planted_text_errors_are_found() {
        for code in [
            "pub fn f() -> Result<(), String> {}",
            "pub(crate) fn f() -> Option<std::result::Result<u8, std::string::String>> {}",
            "mod m { pub(super) fn f(outcome: &Result<(), String>) {} }",
            "pub fn f(ask: impl Fn() -> Result<u8, Option<String>>) {}",
            "pub fn f<F>(ask: F) where F: Fn() -> Result<u8, String> {}",
            "impl S { pub fn f(&self) -> Result<u8, b::Why> {} }",
            "impl T for S { fn f(&self) -> b::Found {} }",
            "trait T { fn f(&self) -> Result<u8, String>; }",
            "pub struct f { pub outcome: Result<(), String> }",
            "pub enum f { Done(Result<(), String>) }",
        ] {
            let expected = ["core/a/src/lib.rs: f has a Result whose error is a String"];
            assert_eq!(findings("core/a/src/lib.rs", code), expected, "{code}");
        }
        assert_eq!(findings("core/a/src/lib.rs", "impl FromStr for S { type Err = String; }").len(), 1);
    }

    #[test]
    fn text_as_a_value_and_private_functions_pass() {
        for code in [
            "pub fn f() -> io::Result<String> {}",
            "pub fn f() -> Result<String, Error> {}",
            "pub fn f() -> Result<BTreeMap<u8, String>> {}",
            "fn f() -> Result<(), String> {}",
            "impl S { fn f() -> Result<(), String> {} }",
        ] {
            assert_eq!(findings("core/a/src/lib.rs", code), [""; 0], "{code}");
        }
        for path in ["net/a/src/lib.rs", "core/a/tests/it.rs", "core/a/src/b/tests.rs"] {
            assert_eq!(findings(path, "pub fn f() -> Result<(), String> {}"), [""; 0], "{path}");
        }
    }
}
