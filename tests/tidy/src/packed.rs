//! Refuses forms that save a line at the reader's cost. Each finding names the plain form.

use crate::Tree;
use syn::{
    BinOp, Expr, ExprAssign, ExprMethodCall, ItemConst, Local, Macro, Pat, Signature, Token, Type,
    punctuated::Punctuated,
    visit::{self, Visit},
};

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.rust() {
        let mut search = Search::default();
        match syn::parse_file(text) {
            Ok(file) => search.visit_file(&file),
            Err(error) => search.findings.push(error.to_string()),
        }
        findings.extend(search.findings.iter().map(|finding| format!("{path}: {finding}")));
    }
    findings
}

#[derive(Default)]
struct Search {
    /// The function that began last. It locates a finding, because `syn` gives no line numbers.
    function: String,
    findings: Vec<String>,
}

impl Search {
    fn report(&mut self, advice: &str) {
        self.findings.push(format!("{}: {advice}", self.function));
    }
}

impl Visit<'_> for Search {
    fn visit_signature(&mut self, signature: &Signature) {
        self.function = signature.ident.to_string();
    }

    fn visit_local(&mut self, local: &Local) {
        let pattern = match &local.pat {
            Pat::Type(typed) => &*typed.pat,
            pattern => pattern,
        };

        // With `else`, the tuple tests several values at once, which separate statements cannot do as plainly.
        if let Some(init) = &local.init
            && init.diverge.is_none()
            && matches!((pattern, &*init.expr), (Pat::Tuple(_), Expr::Tuple(_)))
        {
            self.report("write one `let` for each value");
        }
        visit::visit_local(self, local);
    }

    fn visit_expr_assign(&mut self, assignment: &ExprAssign) {
        if matches!((&*assignment.left, &*assignment.right), (Expr::Tuple(_), Expr::Tuple(_))) {
            self.report("write one assignment for each value");
        }
        visit::visit_expr_assign(self, assignment);
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        if call.method == "filter"
            && let Some(Expr::Closure(closure)) = call.args.first()
            && matches!(closure.inputs.first(), Some(Pat::Wild(_)))
        {
            self.report("write `if` instead of a filter that ignores its item");
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_item_const(&mut self, constant: &ItemConst) {
        // A pair with text, such as an HTTP header, shows by its value which part is which.
        if let Type::Tuple(tuple) = &*constant.ty
            && tuple.elems.len() > 1
            && tuple.elems.iter().all(|part| matches!(part, Type::Path(_)))
        {
            self.findings.push(format!("{}: name each part of the constant", constant.ident));
        }
        visit::visit_item_const(self, constant);
    }

    fn visit_macro(&mut self, call: &Macro) {
        let Ok(arguments) = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated) else {
            return;
        };

        let is_assertion =
            ["assert", "debug_assert", "prop_assert"].iter().any(|name| call.path.is_ident(name));
        if is_assertion && arguments.first().is_some_and(is_conjunction_with_equality) {
            self.report("write `assert_eq!`, and a second assertion");
        }
        arguments.iter().for_each(|argument| self.visit_expr(argument));
    }
}

fn is_conjunction_with_equality(condition: &Expr) -> bool {
    let Expr::Binary(binary) = condition else { return false };
    let has_equality = |part: &Expr| {
        matches!(part, Expr::Binary(inner) if matches!(inner.op, BinOp::Eq(_)))
            || is_conjunction_with_equality(part)
    };
    matches!(binary.op, BinOp::And(_)) && (has_equality(&binary.left) || has_equality(&binary.right))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(body: &str) -> usize {
        check(&Tree::of_files(&[("a.rs", &format!("fn f() {{ {body} }}"))])).len()
    }

    #[test]
    fn each_planted_form_is_found_and_its_neighbour_is_not() {
        for (packed, plain) in [
            ("let (a, b) = (1, 2);", "let (a, b) = pair();"),
            ("let (a, b): (u8, u8) = (1, 2);", "let (Some(a), 2) = (x, y) else { return };"),
            ("(s.a, s.b) = (1, 2);", "(s.a, s.b) = pair();"),
            ("a.filter(|_| b);", "a.filter(|a| a.b);"),
            ("vec![a.filter(|_| b)];", "vec![a.map(|_| b)];"),
            ("const A: (u32, u32) = (3, 600);", r#"const A: (&str, &str) = ("Accept", "*");"#),
            ("assert!(a == b && c > d && e);", "assert!(a == b || c > d);"),
        ] {
            assert_eq!(findings(packed), 1, "{packed}");
            assert_eq!(findings(plain), 0, "{plain}");
        }
    }
}
