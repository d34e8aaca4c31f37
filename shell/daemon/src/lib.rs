//! The `etcd` program: HTTP endpoints, traces and the production driver of a member. Start
//! reading at `run`.
//!
//! Replicated state and all decisions about it are in `core`. Messages, their order and exit codes match etcd 3.7.5: 0
//! for success, otherwise [`EXIT_FAILURE`] or [`EXIT_USAGE`].

mod audit;
mod auto;
mod damage;
mod failpoints;
mod lost_files;
mod main_loop;
mod os;
mod peers;
mod reports;
mod start_error;
mod tokens;
mod traces;
mod waiting_pages;
mod web;
mod workers;

pub use config::version::set_commit;

use config::{
    Config, Invalid,
    flags::{self, ParseError, environment, help},
    version,
};
use logging::{EXIT_FAILURE, EXIT_USAGE, Level};
use notation::os_context;
use signal_hook::{consts::SIGPIPE, low_level::emulate_default_handler};
use std::{ffi::OsString, io, panic::resume_unwind, process::ExitCode, thread};

/// Runs the program on the thread `state`, because the initial thread's stack may be too small for deeply nested
/// transactions.
pub fn main() -> ExitCode {
    os::memory::avoid_huge_pages();
    allocator::keep_freed_pages_for(startup::memory::freed_pages_ms());
    logging::flush_on_panic();

    let text = |os: OsString| os.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(|(key, value)| (text(key), text(value))).collect();
    let arguments = std::env::args_os().map(text).collect();

    let thread = thread::Builder::new().name("state".into()).stack_size(state::STACK_BYTES);
    let work = || {
        let _running = os::restart::Running;
        run(arguments, variables)
    };
    let program = allocator::release_in_background()
        .map_err(os_context("start thread release"))
        .and_then(|()| thread.spawn(work).map_err(os_context("start thread state")));

    match program {
        Ok(program) => {
            os::restart::wait_for_end();
            let code = program.join().unwrap_or_else(|panic| resume_unwind(panic));
            logging::flush();
            code
        }
        Err(error) => {
            write_text(&mut io::stderr(), &format!("cannot start: {error}\n"));
            ExitCode::from(EXIT_FAILURE)
        }
    }
}

/// Runs the program. `arguments` begin with the program's name; `variables` are the environment in the system's
/// order.
fn run(arguments: Vec<String>, mut variables: Vec<(String, String)>) -> ExitCode {
    if let Err(error) = logging::install(&logging::Settings::default()) {
        write_text(&mut io::stderr(), &format!("error creating logger {error}\n"));
        return ExitCode::from(EXIT_FAILURE);
    }

    let checked = check_architecture(&mut variables)
        .and_then(|()| flags::hidden::refuse_secrets(&arguments, &variables).map_err(refuse_flags));
    if let Err(code) = checked {
        return code;
    }

    let command = arguments.get(1).map(String::as_str).unwrap_or_default();
    if proxy::COMMANDS.contains(&command) {
        let ready = || os::init::Init::from_environment().serving();
        proxy::include_metrics(telemetry::metrics::render_for_proxy);
        return proxy::run(&arguments, proxy::Process { ready, debug: || logging::set_level(Level::Debug) });
    }

    match configure(&arguments, &variables) {
        Ok(config) => start(config),
        Err(code) => code,
    }
}

/// Writes to a standard stream. If the pipe is closed, the process ends with SIGPIPE, like other Unix programs.
fn write_text(stream: &mut impl io::Write, text: &str) {
    logging::flush();
    let written = stream.write_all(text.as_bytes()).and_then(|()| stream.flush());
    if written.is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
        // This returns only if the signal is blocked. The output is then dropped.
        let _ = emulate_default_handler(SIGPIPE);
    }
}

/// Reports invalid flags without logging the command line.
fn refuse_flags(error: String) -> ExitCode {
    log::warn!(error; "failed to verify flags");
    ExitCode::from(EXIT_FAILURE)
}

fn configure(arguments: &[String], variables: &[(String, String)]) -> Result<Config, ExitCode> {
    let words = arguments.get(1..).unwrap_or_default();
    let parsed = flags::parse(words).map_err(|refusal| {
        if let ParseError::Invalid(text) = &refusal {
            write_text(&mut io::stderr(), &format!("{text}\n"));
        }
        write_text(&mut io::stderr(), &format!("{}\n", help::USAGE));
        match refusal {
            ParseError::Help => {
                write_text(&mut io::stdout(), &format!("{}\n", help::listing()));
                ExitCode::SUCCESS
            }
            ParseError::Invalid(_) => ExitCode::from(EXIT_USAGE),
        }
    })?;

    let outcome = match parsed.positional.first() {
        Some(word) => Err(Invalid::Flag(format!("{} is not a valid flag", notation::quote(word)))),
        None if parsed.version => {
            write_text(&mut io::stdout(), &version::report());
            return Err(ExitCode::SUCCESS);
        }
        None => {
            config::check_password_path(&parsed.flags, variables).map_err(refuse_flags)?;
            config::configure(parsed.flags, variables)
                .map_err(|environment::Shadowed| ExitCode::from(EXIT_FAILURE))?
        }
    };

    let plain = match &outcome {
        Err(error @ Invalid::Panic(_)) => Some((format!("panic: {error}\n"), EXIT_USAGE)),
        Err(error @ Invalid::FileUrls(_)) => Some((format!("{error}\n"), EXIT_FAILURE)),
        _ => None,
    };
    if let Some((text, code)) = plain {
        write_text(&mut io::stderr(), &text);
        return Err(ExitCode::from(code));
    }

    log::info!(args:serde = flags::hidden::shown_arguments(arguments); "Running: ");
    outcome.map_err(|error| {
        log::warn!(error:err = error; "failed to verify flags");
        if error == Invalid::AdvertiseClientUrlsUnset {
            log::warn!(error:err = error; "advertise client URLs are not set");
        }
        ExitCode::from(EXIT_FAILURE)
    })
}

/// Prepares the process and runs the server.
fn start(mut config: Config) -> ExitCode {
    os::restart::restore_process_name();
    config.apply_default_host(&config::detect_default_host());
    if config.member.data_dir_is_default {
        let data_dir = config.member.data_dir.display().to_string();
        log::warn!("data-dir":% = data_dir; "'data-dir' was empty; using default");
    }
    if let Err(code) = startup::identify_data_dir(&config.member.data_dir) {
        return code;
    }
    config.repeat_warnings();
    config.choose_local_address();

    os::priority::probe();
    if let Err(code) = os::memory::lock(&config) {
        return code;
    }

    if let Err(error) = failpoints::start() {
        write_text(&mut io::stdout(), &format!("{error}\n"));
        return ExitCode::from(EXIT_FAILURE);
    }
    if config.http.profiles {
        allocator::start_sampling();
    }

    match os::descriptors::for_clients() {
        Some(connections_max) => main_loop::run(config, connections_max),
        None => ExitCode::from(EXIT_FAILURE),
    }
}

/// Refuses to run on an architecture that etcd does not support, unless `ETCD_UNSUPPORTED_ARCH` names it. On such an
/// architecture, that variable is removed from `variables`.
fn check_architecture(variables: &mut Vec<(String, String)>) -> Result<(), ExitCode> {
    let arch = version::arch();
    if ["amd64", "arm64", "ppc64le", "s390x"].contains(&arch) {
        return Ok(());
    }

    let at = variables.iter().position(|(key, _)| key == "ETCD_UNSUPPORTED_ARCH");
    let named = at.map(|at| variables.remove(at).1);
    if named.as_deref() == Some(arch) {
        log::info!(arch; "running etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is set");
        return Ok(());
    }
    log::error!(arch; "Refusing to run etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is not set");
    Err(ExitCode::from(EXIT_FAILURE))
}
