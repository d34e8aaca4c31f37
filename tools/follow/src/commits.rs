//! Commits a replica's batches on another thread, so that the next entries are applied meanwhile.

use std::{
    fs::File,
    panic::resume_unwind,
    sync::Arc,
    thread::{self, JoinHandle},
};

use backend::{Committer, ReadTx};
use state::State;

type Outcome = (Box<Committer>, backend::Result<ReadTx>);

pub struct Commits {
    /// `None` while `running` has it.
    committer: Option<Box<Committer>>,
    running: Option<JoinHandle<Outcome>>,
    file: Arc<File>,
}

impl Commits {
    /// `file` is the one that `committer` writes.
    pub fn new(committer: Committer, file: File) -> Commits {
        Commits { committer: Some(Box::new(committer)), running: None, file: Arc::new(file) }
    }

    /// Waits for the last commit, and starts that of the state's open batch.
    pub fn start(&mut self, state: &mut State) -> backend::Result<()> {
        self.start_with(state, None)
    }

    /// Like [`Commits::start`], and syncs the earlier commits meanwhile, for the sake of a member on the same disk; see [`crate::Scratch`].
    pub fn start_synced(&mut self, state: &mut State) -> backend::Result<()> {
        self.start_with(state, Some(self.file.clone()))
    }

    fn start_with(&mut self, state: &mut State, synced: Option<Arc<File>>) -> backend::Result<()> {
        self.wait(state)?;
        let Some(batch) = state.seal() else { return Ok(()) };

        let mut committer = self.committer.take().expect("no commit runs");
        self.running = Some(thread::spawn(move || {
            let outcome = thread::scope(|scope| {
                let sync = synced.map(|file| scope.spawn(move || file.sync_data()));
                let read_tx = committer.commit(&batch)?;
                sync.map_or(Ok(()), |sync| sync.join().unwrap_or_else(|panic| resume_unwind(panic)))?;
                Ok(read_tx)
            });
            (committer, outcome)
        }));
        Ok(())
    }

    /// Commits all changes of `state`, and waits for that.
    pub fn flush(&mut self, state: &mut State) -> backend::Result<()> {
        self.start(state)?;
        self.wait(state)
    }

    pub fn finish(mut self, state: &mut State) -> backend::Result<Committer> {
        self.flush(state)?;
        Ok(*self.committer.expect("no commit runs"))
    }

    fn wait(&mut self, state: &mut State) -> backend::Result<()> {
        if let Some(running) = self.running.take() {
            let (committer, outcome) = running.join().unwrap_or_else(|panic| resume_unwind(panic));
            self.committer = Some(committer);
            state.committed(outcome?);
        }
        Ok(())
    }
}
