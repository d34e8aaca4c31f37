//! Each model in `tests/models` names functions that exist. Their modules point back to it.

use crate::Tree;

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let text_of = |wanted: &str| tree.files().find(|(path, _)| *path == wanted).map_or("", |(_, text)| text);
    let mut findings = Vec::new();
    for (model, text) in tree.files().filter(|(path, _)| path.ends_with(".pml")) {
        let named = text.lines().skip_while(|line| *line != "// Stands for:").skip(1);
        let named: Vec<_> = named.map_while(|line| line.strip_prefix("//   ")?.split_once(' ')).collect();
        if named.is_empty() {
            findings.push(format!("{model}: names no function"));
        }
        for (module, functions) in named {
            let code = text_of(module);
            let is_defined =
                |name: &&str| ['(', '<'].iter().any(|next| code.contains(&format!("fn {name}{next}")));
            for missing in functions.split_whitespace().filter(|name| !is_defined(name)) {
                findings.push(format!("{model}: {module} has no function {missing}"));
            }
            if !code.contains(model) {
                findings.push(format!("{module}: does not point back to {model}"));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_differences_are_found() {
        let tree = Tree::of_files(&[
            (
                "m.pml",
                "// Stands for:\n//   core/a.rs  kept gone\n//   core/b.rs  kept\n//\n//   other words",
            ),
            ("n.pml", ""),
            ("core/a.rs", "//! m.pml\nfn kept() {}"),
            ("core/b.rs", "fn kept<T>() {}"),
        ]);
        let expected = [
            "m.pml: core/a.rs has no function gone",
            "core/b.rs: does not point back to m.pml",
            "n.pml: names no function",
        ];
        assert_eq!(check(&tree), expected);
    }
}
