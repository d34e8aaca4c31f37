//! The last forms that the editor has sent. A browser keeps no page of the console, so its Back button asks for them.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
};

use crate::link::Params;

/// Each may have a few megabytes.
const DRAFTS_MAX: usize = 8;

#[derive(Default)]
pub struct Drafts {
    last_id: Cell<i64>,
    forms: RefCell<VecDeque<Params>>,
}

impl Drafts {
    pub fn new_id(&self) -> i64 {
        let id = self.last_id.get() + 1;
        self.last_id.set(id);
        id
    }

    /// Keeps a form under its field `draft`. No address may show the values of a Secret, so such a form is not kept.
    pub fn keep(&self, form: &Params) {
        if form.has("draft") && !form.has("secrets") {
            let mut forms = self.forms.borrow_mut();
            forms.retain(|kept| kept.text("draft") != form.text("draft"));
            forms.push_front(form.clone());
            forms.truncate(DRAFTS_MAX);
        }
    }

    /// Returns the form that an address names.
    pub fn get(&self, address: &Params) -> Option<Params> {
        self.forms.borrow().iter().find(|kept| kept.text("draft") == address.text("draft")).cloned()
    }
}
