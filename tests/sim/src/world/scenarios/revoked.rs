//! A script in which a watcher loses its permission in each possible way, and gets it back.

use super::World;
use crate::{rpc::Request, schedule::SECOND, simulation::Simulation, users};
use proto::{authpb, etcdserverpb as pb};

const READER: &str = "reader";

/// The revisions that are written after each revocation, none of which may reach the watcher.
const SECRET_REVISIONS: i64 = 20;

impl World {
    pub(super) fn revoke_watcher(&mut self) -> Result<(), String> {
        // The watcher has no login yet, so enabling authentication takes its access away.
        self.administrator.enable_authentication();
        self.withhold_events()?;
        self.watchers[0].user = Some(READER);

        let name = || READER.to_owned();
        let all = authpb::Permission { perm_type: 0, key: "\0".into(), range_end: "\0".into() };
        let add_user = users::add_user(READER);
        let add_role = Request::RoleAdd(pb::AuthRoleAddRequest { name: name() });
        let grant_role = Request::UserGrantRole(pb::AuthUserGrantRoleRequest { user: name(), role: name() });
        let permit = pb::AuthRoleGrantPermissionRequest { name: name(), perm: Some(all.clone()) };
        let permit = Request::RoleGrantPermission(permit);
        self.restore_access([add_user.clone(), add_role, grant_role.clone(), permit.clone()])?;

        let authpb::Permission { key, range_end, .. } = all;
        let forbid = pb::AuthRoleRevokePermissionRequest { role: name(), key, range_end };
        let revoke_role = pb::AuthUserRevokeRoleRequest { name: name(), role: name() };
        let delete_user = pb::AuthUserDeleteRequest { name: name() };
        for (revocation, grants) in [
            (Request::RoleRevokePermission(forbid), vec![permit]),
            (Request::UserRevokeRole(revoke_role), vec![grant_role.clone()]),
            (Request::UserDelete(delete_user), vec![add_user, grant_role]),
        ] {
            self.administrator.send([revocation]);
            self.withhold_events()?;
            self.restore_access(grants)?;
        }
        Ok(())
    }

    /// Lets the administrator's requests take effect, and then expects that no later event reaches the watcher.
    fn withhold_events(&mut self) -> Result<(), String> {
        self.cue("the watcher's stream", |world| world.watchers[0].is_watching())?;
        self.administer();
        let revision = self.highest_revision();
        self.watchers[0].forbidden_after = Some(revision);

        // The clients write with root's token, and the administrator logs in only for a request of its own.
        self.administrator.send([Request::RoleAdd(pb::AuthRoleAddRequest { name: users::ROOT.into() })]);
        self.administer();
        self.cue("further writes", |world| world.highest_revision() >= revision + SECRET_REVISIONS)?;
        self.run_for(SECOND);
        Ok(())
    }

    fn restore_access(&mut self, grants: impl IntoIterator<Item = Request>) -> Result<(), String> {
        self.watchers[0].forbidden_after = None;
        self.administrator.send(grants);
        self.administer();

        let revision = self.highest_revision();
        self.cue("the watcher to resume", |world| world.watchers[0].next() > revision)
    }

    fn highest_revision(&self) -> i64 {
        let members = (0..self.env.machines.len()).filter_map(|slot| self.env.member(slot));
        members.map(|member| member.state().revision()).max().unwrap_or(0)
    }
}
