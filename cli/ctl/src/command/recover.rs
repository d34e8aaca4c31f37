//! `cluster recover`: a restore from the survivors alone. It asks no question. Instead, nothing is changed until the
//! [`roster`] has every member either as a survivor or as lost.

mod roster;

use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::flag::Flags;
use messages::log::EntryId;
use terminal::argument;

use self::roster::Roster;
use crate::cli::Invocation;
use crate::planner::{Directory, Host, Kind, Plan, Source, choice, refused, report, running};
use crate::program;
use crate::session::{Session, exported_variables, variable};

/// The flags of `cluster recover`.
struct Options<'a> {
    /// The name and the last entry of each stopped survivor on another host.
    survivors: Vec<(&'a str, EntryId)>,
    lost: &'a [String],
    /// The stopped survivors on this host. The first one is recovered.
    directories: Vec<Directory>,
    revision_bump: i64,
    /// False if the session has only the default endpoint.
    has_endpoints: bool,
    is_dry_run: bool,
    is_forced: bool,
    /// The flags that a printed command repeats, quoted, each with a space before it.
    repeated_flags: String,
}

impl<'a> Options<'a> {
    fn parse(flags: &'a Flags) -> Result<Options<'a>, Failure> {
        let survivors = running::parse_survivors(flags.strings("survivor"))?;
        let directories = directories(flags)?;
        let revision_bump = flags.int("bump-revision");
        if revision_bump <= 0 {
            return Err(bad_args("--bump-revision must be positive, so that watchers notice the recovery"));
        }

        let variables = exported_variables(flags);
        let mut repeated_flags = String::new();
        for flag in ["bump-revision", "force", "secret-file", "cacert", "cert", "key"] {
            // `etcdctl` refuses a flag beside its variable.
            if flags.changed(flag) && !variables.contains(&variable(flag)) {
                repeated_flags += &format!(" --{flag}={}", argument(flags.text(flag)));
            }
        }

        Ok(Options {
            survivors,
            lost: flags.strings("lost"),
            directories,
            revision_bump,
            has_endpoints: flags.changed("endpoints") || flags.changed("discovery-srv"),
            is_dry_run: flags.bool("dry-run"),
            is_forced: flags.bool("force"),
            repeated_flags,
        })
    }
}

pub async fn run(run: &mut Invocation) -> Outcome {
    if !run.args.is_empty() {
        return Err(bad_args("no arguments are accepted; name the survivors with --endpoints or --data-dir"));
    }
    // The session comes first, because it sets the connection flags from the environment.
    let session = Session::open(run)?;
    let options = Options::parse(&run.flags)?;

    if !options.is_dry_run
        && let Some(first) = options.directories.first()
        && first.is_unfinished()
    {
        first.finish().map_err(exit::with(exit::ERROR))?;
        return write_line(
            "Finished an interrupted recovery. Start the member, and add the others (docs/restore.md).",
        );
    }

    let plan = plan(&options, &session).await?;
    let roster = Roster::new(&plan, &options.survivors, options.lost)?;
    write_line(&roster.table())?;

    roster.check_minority()?;
    let listeners = running::listeners(&session, &plan.data().facts.members).await;
    roster.check_listeners(&listeners, options.is_forced)?;
    write_line(&[vec![roster.loss()], report::losses(&plan)].concat().join("\n"))?;

    let steps = roster.steps(&options.repeated_flags);
    if options.is_dry_run {
        return write_line(&format!("Dry run: nothing was changed. {steps}"));
    }
    let own = roster.own_member().map_err(|cause| refused(format!("{cause}. {steps}")))?.clone();

    let host = Host {
        directory: options.directories[0].clone(),
        name: own.name,
        peer_urls: own.peer_urls,
        client_urls: Vec::new(),
        listed_urls: Vec::new(),
    };
    let next_steps = report::next_steps(&host, &plan, &run.flags);
    let new = plan.write(&host, options.revision_bump)?;
    write_line(&format!(
        "Recovered: {} is the only member ({:x}) of the new cluster {:x}.\nThe revision rose from {} to {}.\n\n{next_steps}",
        host.label(),
        new.member_id,
        new.cluster_id,
        new.old_revision,
        new.revision
    ))
}

async fn plan(options: &Options<'_>, session: &Session) -> Result<Plan, Failure> {
    let mut sources = Vec::new();
    for directory in &options.directories {
        let source =
            Source::directory(directory, if sources.is_empty() { Kind::Own } else { Kind::Directory })?;
        if source.damage.is_some() || source.data.is_none() {
            let cause = source.damage.map_or("there is no log and no database.".into(), |damage| damage.text);
            return Err(refused(format!(
                "{}: {cause}\nIf it is corrupted, name its member in --lost, or use `quorate restore`.",
                argument(&source.name)
            )));
        }
        sources.push(source);
    }

    // The default endpoint may belong to another cluster than the directories.
    if options.directories.is_empty() || options.has_endpoints {
        for endpoint in &session.config.endpoints {
            running::ask(endpoint, &mut sources, options.is_forced, session).await?;
        }
    }
    if sources.is_empty() {
        return Err(refused(format!(
            "no survivor answers.\nCheck --endpoints and the TLS flags. A member that was restarted without a quorum \
             serves no clients: stop it, and run on its host:\n  {} cluster recover --dry-run --data-dir DATA_DIR",
            program::name()
        )));
    }

    let at = choice::newest(&sources, choice::Eligible::All).map_err(|error| {
        let choices = report::choice_error(error, &sources, |name| format!("--use {}", argument(name)));
        refused(format!("{choices}\nOnly `quorate restore` has the flag --use (docs/restore.md)."))
    })?;
    Ok(Plan::new(sources, at))
}

fn directories(flags: &Flags) -> Result<Vec<Directory>, Failure> {
    let data = flags.strings("data-dir");
    let wal = flags.strings("wal-dir");
    if !wal.is_empty() && wal.len() != data.len() {
        return Err(bad_args(
            "give one --wal-dir for each --data-dir, in the same order; a member without one has DATA_DIR/member/wal",
        ));
    }

    let directory =
        |(at, data): (usize, &String)| Directory { data: data.clone(), wal: wal.get(at).cloned() };
    Ok(data.iter().enumerate().map(directory).collect())
}
