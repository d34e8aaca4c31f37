//! Finds the roles that can come to differ between Go and Quorate members.
//!
//! A grant updates only the first permission with its key, and otherwise adds one. Go's `RoleGrantPermission` then sorts
//! by key with the unstable `sort.Sort`, so the members may disagree on which permission is the first.

use terminal::{argument, name};

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Survey, shared_key},
};

/// Go sorts up to this many permissions by insertion, which keeps the order of equal keys, as Quorate does.
const STABLE_PERMISSIONS_MAX: usize = 12;

pub fn check(survey: &Survey, shell: &Shell, report: &mut Report) {
    if let Some(reason) = &survey.roles_error {
        report.skip(
            "roles",
            None,
            format!(
                "{reason}; the doctor therefore cannot check for roles that Go and Quorate members may \
                 apply differently"
            ),
        );
    }

    let may_have_go = survey.members.iter().any(|member| member.is_quorate() != Some(true));
    for role in &survey.roles {
        let count = role.copies.iter().map(Vec::len).max().unwrap_or(0);
        let differs = role.copies.iter().any(|copy| *copy != role.copies[0]);
        if !differs && count <= STABLE_PERMISSIONS_MAX {
            continue;
        }
        let Some(key) = role.copies.iter().find_map(|copy| shared_key(copy)) else { continue };

        let message = format!(
            "the role {} has {count} permissions, of which several start at the key {}; {}",
            name(&role.name),
            name(key),
            if differs {
                "the members list them differently, and so may come to accept different writes"
            } else {
                "after a grant, Go and Quorate members may accept different writes"
            }
        );

        let on_role =
            |verb| shell.run(&format!("etcdctl role {verb} {}", argument(&role.name)), &survey.endpoints());
        let steps = [
            on_role("get"),
            Step::note(
                "Grant the intended permissions to new roles, so that no two permissions of one role start \
                 at the same key. Grant the new roles to this role's users.",
            ),
            on_role("delete"),
        ];

        let finding = Finding::new("migrate-role", Severity::Warning, message);
        report.add_if(may_have_go || differs, finding.figure(count as f64, "permissions").fix(steps));
    }
}
