//! The restore on the first host: from the sources to the only member of a new cluster.

use crate::planner::{
    Data, Host, Kind, Plan, Source,
    choice::{self, ChoiceError, Eligible},
    report, running,
};
use backup::{REVISION_MARGIN, Target};
use cobra::exit::refused;
use cobra::exit::{Failure, Outcome, bad_args, write_line};
use follow::Interrupt;
use messages::log::Survivor;
use session::confirm::{Confirmation, confirm};
use session::{Session, Shell};
use terminal::argument;
use tokio::runtime::Handle;
use units::MemberId;

use crate::{options::Options, stored};

pub fn run(mut host: Host, options: &Options<'_>, session: &Session, interrupt: &Interrupt) -> Outcome {
    let runtime = Handle::current();
    let is_copy = options.is_copy();
    let find_running = |sources: &mut Vec<Source>, host: &Host| match is_copy {
        true => Ok(()),
        false => runtime.block_on(running::find(sources, &host.listed_urls, options.is_forced, session)),
    };

    // The quick refusals come before any download. The default endpoint may belong to another cluster.
    stored::kinds(options)?;
    let mut sources = Source::of_host(&host.directory)?;
    if !is_copy && options.has_endpoints {
        for endpoint in &session.config.endpoints {
            runtime.block_on(running::ask(endpoint, &mut sources, options.is_forced, session))?;
        }
    }
    sources.extend(stored::read_all(&host, options, interrupt)?);
    find_running(&mut sources, &host)?;

    let mut plan = choose(&host, sources, options, |name| format!("--use {}", argument(name)))?;
    plan.is_copy = is_copy;
    let members = running::known_members(&plan.sources);
    if !is_copy {
        check_needed_here(&plan, options)?;
        host.identify(&members)?;
    }
    // A copy need not use the original's secret, and its network may have no name server.
    host.check_scheme(&members, session, options.is_forced || is_copy)?;
    host.check_writable()?;
    runtime.block_on(host.check_stopped(options.is_forced || is_copy))?;

    write_line(&report::plan(&host, &plan))?;
    if !confirm("Restore?", options.confirmation)? {
        return Ok(());
    }

    // Members may have come back while the question was open.
    if options.confirmation == Confirmation::Ask {
        let count = plan.sources.len();
        find_running(&mut plan.sources, &host)?;
        if plan.sources.len() > count {
            return Err(refused("a member has come back. Run this command again."));
        }
        runtime.block_on(host.check_stopped(options.is_forced || is_copy))?;
    }

    let next_steps = report::next_steps(&host, &plan, options.connection);
    write(&host, plan)?;
    write_line(&next_steps)
}

/// Prints the sources, and takes the one in `--use` or the newest. A refusal offers each as `flag` writes it.
pub fn choose(
    host: &Host,
    sources: Vec<Source>,
    options: &Options<'_>,
    flag: fn(&str) -> String,
) -> Result<Plan, Failure> {
    let is_point_in_time = options.read.replay.target.resolve()? != Target::Latest;
    let eligible = if is_point_in_time {
        Eligible::Backups
    } else if options.is_copy() && sources.iter().any(|source| source.kind < Kind::Replaced) {
        Eligible::Given
    } else {
        Eligible::All
    };
    let choice = match options.chosen_source {
        Some(name) => Ok(named(host, &sources, name)),
        None => choice::newest(&sources, eligible).map(Some),
    };
    let at = match choice {
        Ok(Some(at)) if !is_point_in_time || sources[at].kind == Kind::Backup => at,
        Ok(Some(_)) => {
            return fail(&sources, bad_args("only a continuous backup can be restored to an earlier moment"));
        }
        Ok(None) => {
            return fail(&sources, bad_args("--use must name a source from this table that has intact data"));
        }
        Err(ChoiceError::NothingIntact) if let Some(advice) = &host.unread_backup => {
            return fail(&sources, refused(format!("no source has intact data. {advice}")));
        }
        Err(error) => return fail(&sources, refused(report::choice_error(error, &sources, flag))),
    };

    let mut plan = Plan::new(sources, at);
    plan.is_point_in_time = is_point_in_time;
    if plan.is_guess() && options.is_attended && options.chosen_source.is_none() && !is_point_in_time {
        return fail(&plan.sources, refused(report::choice_error(ChoiceError::Guess, &plan.sources, flag)));
    }

    write_line(&report::table(&plan.sources, Some(at)))?;
    Ok(plan)
}

/// Prints the sources, none of which is chosen.
fn fail(sources: &[Source], failure: Failure) -> Result<Plan, Failure> {
    write_line(&report::table(sources, None)).and(Err(failure))
}

/// After an earlier restore, the name of the data directory stands for the data that was there at first.
fn named(host: &Host, sources: &[Source], name: &str) -> Option<usize> {
    let is_replaced = |source: &Source| source.kind == Kind::Replaced && name == host.directory.data;
    let at = sources
        .iter()
        .position(|source| source.name == name)
        .or_else(|| sources.iter().rposition(is_replaced))?;
    sources[at].data.is_some().then_some(at)
}

/// Refuses if the cluster needs no restore, or needs it on another host.
fn check_needed_here(plan: &Plan, options: &Options<'_>) -> Outcome {
    let chosen = plan.chosen();
    let is_own_enough = matches!(chosen.kind, Kind::Own | Kind::Running) && options.chosen_source.is_none();
    let survivors: Vec<MemberId> =
        running::in_place(&plan.sources, is_own_enough).map(|it| it.facts.member_id).collect();
    running::check_minority(
        plan.data(),
        &survivors,
        "But if one of them has started empty or was restored, their logs may have diverged. In that case, or to restore \
         anyway, stop them, and name the source with --use.",
    )?;

    match plan.data() {
        Data { facts, remains: None, .. } => Err(refused(redirect_to_survivor(facts, options))),
        _ => Ok(()),
    }
}

/// Sends the operator to the host of a running member. The sources come along, since only there can their keys be compared.
fn redirect_to_survivor(survivor: &Survivor, options: &Options<'_>) -> String {
    let data_dir = survivor.data_dir.as_deref().unwrap_or("DIR");
    let mut words = report::command(data_dir, survivor.wal_dir.as_deref());
    words += &options.repeated_arguments;
    if options.chosen_source.is_some() {
        words += &format!(" --use {}", argument(data_dir));
    }

    let note = if survivor.data_dir.is_none() { report::placeholder_note("DIR") } else { String::new() };
    let member =
        survivor.peer(survivor.member_id).map_or_else(|| notation::hex(survivor.member_id), report::label);
    format!(
        "the chosen data is on the member {member}. Stop that member, and run on its host:\n  \
         {}{note}\nFirst copy any files that this command names to that host.",
        Shell::of_caller(options.connection).again(&words)
    )
}

pub fn write(host: &Host, plan: Plan) -> Outcome {
    let restored = plan.data().last_write().old_revision;
    let new = plan.write(host, REVISION_MARGIN)?;
    write_line(&format!(
        "Restored revision {restored} as the new cluster {:x}. Its revision was raised to {}, so that watchers read their keys again.\n",
        new.cluster_id, new.revision
    ))
}
