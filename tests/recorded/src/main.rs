//! Runs the scripts against server binaries and shows where their responses differ from the recorded ones.

use arguments::Syntax;
use recorded::schema::Schema;
use recorded::{script, session};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const HELP: &str = "\
recorded --server ETCD [--server ETCD ...] [--server-flag FLAG ...] [--other ETCD] [--etcdutl ETCDUTL] [--rewrite] [--port P]
    [--kill] [--dir D] [SCRIPT ...]

Runs tests/recorded/scripts (or SCRIPTs) against each server and compares with the recorded responses.
--server-flag applies to each --server, but not to --other.
--other takes over the data in scripts that `switch` or `restore`.
--kill makes each `restart` and `switch` kill the server.
--rewrite records the server's responses; use it only with the reference release of Go etcd.
";

/// The script whose responses differ from Go's on purpose.
const INTENDED_DIFFERENCES: &str = "differences.txt";

/// Limit on the differences shown per script.
const SHOWN_MAX: usize = 20;

struct Arguments {
    servers: Vec<PathBuf>,
    server_flags: Vec<String>,
    other: Option<PathBuf>,
    etcdutl: Option<PathBuf>,
    rewrite: bool,
    kills: bool,
    port: u16,
    directory: PathBuf,
    scripts: Vec<PathBuf>,
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let schema = Schema::load();
    let mut different = 0;
    for server in &arguments.servers {
        let mut steps = 0;
        for path in &arguments.scripts {
            match runtime.block_on(compare(&arguments, &schema, server, path)) {
                Ok((ran, found)) => {
                    steps += ran;
                    different += found;
                    println!("{}: {ran} steps, {found} differences", path.display());
                }
                Err(text) => {
                    different += 1;
                    println!("{}: {text}", path.display());
                }
            }
        }
        println!("{}: {steps} steps, {different} differences", server.display());
    }
    ExitCode::from(u8::from(different > 0))
}

async fn compare(
    arguments: &Arguments,
    schema: &Schema,
    server: &Path,
    path: &Path,
) -> Result<(usize, usize), String> {
    if arguments.rewrite && path.ends_with(INTENDED_DIFFERENCES) {
        return Ok((0, 0));
    }
    let text = std::fs::read_to_string(path).map_err(|e| e.to_string())?;
    let mut script = script::parse(&text);
    if arguments.kills {
        for step in &mut script.steps {
            match step.command.as_str() {
                "restart" => step.command = "kill".into(),
                "switch" => step.command = "switch kill".into(),
                _ => {}
            }
        }
    }

    let data = arguments.directory.join(path.file_stem().ok_or("a script has a name")?);
    let setup = session::Setup {
        binary: server,
        other: arguments.other.as_deref(),
        etcdutl: arguments.etcdutl.as_deref(),
        data: &data,
        port: arguments.port,
        flags: &arguments.server_flags,
    };
    let responses = session::run(&script, schema, &setup).await?;
    if arguments.rewrite {
        if let Some(response) = responses.iter().find(|response| response.starts_with("FAILED")) {
            return Err(format!("not recorded: {response}"));
        }
        std::fs::write(path, script::write(&script, &responses)).map_err(|e| e.to_string())?;
        return Ok((responses.len(), 0));
    }
    let mut found = 0;
    for (step, response) in script.steps.iter().zip(&responses) {
        if step.expected != *response {
            found += 1;
            if found <= SHOWN_MAX {
                println!("{}:{}: {}\n--- recorded", path.display(), step.line, step.command);
                println!("{}+++ {}\n{response}", step.expected, server.display());
            }
        }
    }
    Ok((responses.len(), found))
}

fn parse(words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let options = &["server", "server-flag", "other", "etcdutl", "port", "dir"];
    let syntax = Syntax { switches: &["rewrite", "kill"], options, has_operands: true, ..Syntax::default() };
    let given = arguments::Arguments::parse(words, syntax)?;
    let mut parsed = Arguments {
        servers: given.values("server")?,
        server_flags: given.values("server-flag")?,
        other: given.value("other")?,
        etcdutl: given.value("etcdutl")?,
        rewrite: given.has("rewrite"),
        kills: given.has("kill"),
        port: given.value_or("port", 21_400)?,
        directory: given.value_or("dir", "target/recorded".into())?,
        scripts: given.operands().iter().map(PathBuf::from).collect(),
    };
    if parsed.rewrite && parsed.kills {
        return Err("--rewrite and --kill exclude each other".into());
    }
    if parsed.scripts.is_empty() {
        parsed.scripts = scripts()?;
    }
    if parsed.servers.is_empty() || (parsed.rewrite && parsed.servers.len() > 1) {
        return Err("want a server; to rewrite, exactly one".into());
    }
    Ok(parsed)
}

fn scripts() -> Result<Vec<PathBuf>, String> {
    let directory = Path::new("tests/recorded/scripts");
    let mut scripts = std::fs::read_dir(directory)
        .map_err(|error| format!("{}: {error}", directory.display()))?
        .map(|entry| entry.map(|entry| entry.path()).map_err(|e| e.to_string()))
        .collect::<Result<Vec<_>, _>>()?;
    scripts.sort();
    Ok(scripts)
}
