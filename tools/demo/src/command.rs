//! The command line of `quorate demo`, and its terminal.

use std::{
    future::pending,
    io::{self, BufRead, IsTerminal},
    rc::Rc,
    thread,
    time::Duration,
};

use cobra::{
    complain,
    exit::{Outcome, write_line},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use console::{Board, Port};
use rustix::{process::getpgrp, termios::tcgetpgrp};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::{LocalSet, spawn_local},
};

use crate::{
    action::{ACTIONS, play},
    children,
    error::{Error, cannot},
    hosts::{BACKUP, Hosts},
    remote::{self, Remote},
    traffic,
};

pub static COMMAND: Command<()> = Command {
    usage: "demo [options]",
    short: "Starts a throwaway cluster, and lets you break it",
    long: "Starts three members on free loopback ports, with sample keys, a light load, a backup and the console. In the\n\
           console or the terminal, you can kill the leader, pause a member, corrupt a disk, lose a host and delete a prefix.\n\
           The files are in a new directory below TMPDIR. Ctrl-C ends the members and removes it.\n",
    example: "  quorate demo\n  printf 'kill\\ndamage\\nquit\\n' | quorate demo\n  quorate demo --listen 0.0.0.0:8080 --listen-beyond-loopback",
    flags: &[console::LISTEN, console::BEYOND, children::GUARD],
    action: Some(()),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

const QUIT: &str = "quit";

/// # Errors
/// The cluster or the console does not start, or the user quits after an action that went wrong.
pub fn run(run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    session::block_on(LocalSet::new().run_until(async {
        let listen = |kind| signal(kind).map_err(cannot("handle signals"));
        let mut stop = session::Signals::catch().map_err(cannot("handle signals"))?;
        let mut hangup = listen(SignalKind::hangup())?;
        let mut quit = listen(SignalKind::quit())?;
        if run.flags.bool(children::GUARD.name) {
            children::guard();
            return Ok(());
        }

        let port = Port::open(&run.flags).await?;
        // Dropping the future ends the hosts.
        tokio::select! {
            outcome = serve(port) => outcome,
            () = stop.next() => Ok(()),
            _ = hangup.recv() => Ok(()),
            _ = quit.recv() => Ok(()),
        }
    }))
}

async fn serve(port: Port) -> Outcome {
    write_line("Starting three members.")?;
    let mut hosts = Hosts::found().await?;
    let cluster = Remote::connect(hosts.endpoints()).await?;
    traffic::write_samples(&cluster).await?;
    spawn_local(traffic::load(cluster));

    let board = Rc::new(Board::new(ACTIONS.iter().map(|action| action.label).collect()));
    let config = remote::config(hosts.endpoints());
    let dir = hosts.dir().to_string_lossy();
    let url = console::start_for_demo(port, config, &format!("{dir}/{BACKUP}"), &dir, board.clone())?;
    write_line(&format!(
        "\n  Console:  {url}\n  etcdctl:  export ETCDCTL_ENDPOINTS={}\n  Files:    {}\n\n\
         Break something in the console, or type a word here and press Enter:\n\n{}",
        hosts.endpoints().join(","),
        terminal::line(&*dir),
        menu()
    ))?;

    let (sender, mut words) = mpsc::channel(1);
    thread::Builder::new().spawn(move || read_words(&sender)).map_err(cannot("start a thread"))?;

    let mut is_well = true;
    for number in 1.. {
        let position = tokio::select! {
            position = board.next() => position,
            () = obey(&mut words, &board) => break,
        };
        is_well &= play(&ACTIONS[position], number, &mut hosts, &board).await;
    }

    if is_well { Ok(()) } else { Err(Error::ActionFailed.into()) }
}

fn menu() -> String {
    let actions = ACTIONS.iter().map(|action| (action.word, action.label));
    let rows = actions.chain([(QUIT, "End the demo and remove its files, as Ctrl-C does")]);
    rows.map(|(word, label)| format!("  {word:8}  {label}\n")).collect()
}

/// Passes the next typed action to the board, and leaves later words waiting. Returns only if the user quits.
async fn obey(words: &mut mpsc::Receiver<String>, board: &Board) {
    while let Some(word) = words.recv().await {
        match ACTIONS.iter().position(|action| action.word == word) {
            Some(position) if board.ask(position) => break,
            Some(_) => complain!("The console has just begun another action."),
            None if word == QUIT => return,
            None => complain!("Type one of these words:\n\n{}", menu()),
        }
    }
    pending().await
}

fn read_words(words: &mpsc::Sender<String>) {
    // Reading the terminal would stop a job in the background.
    while tcgetpgrp(io::stdin()).is_ok_and(|foreground| foreground != getpgrp()) {
        thread::sleep(Duration::from_millis(200));
    }

    let mut lines = io::stdin().lock().split(b'\n').map_while(Result::ok);
    let _ended =
        lines.try_for_each(|line| words.blocking_send(String::from_utf8_lossy(&line).trim().to_lowercase()));

    // Ctrl-D ends the demo. The end of a file does not, so that the console can be used alone.
    if io::stdin().is_terminal() {
        let _ended = words.blocking_send(QUIT.to_owned());
    }
}
