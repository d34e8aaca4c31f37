//! `kit link`: relays connections until its standard input closes.

use crate::Result;
use arguments::{Arguments, Syntax};
use kit::Link;
use std::{io, net::TcpListener, time::Duration};

pub fn run(words: &[String]) -> Result<()> {
    let syntax = Syntax { options: &["listen", "delay-ms"], has_operands: true, ..Syntax::default() };
    let arguments = Arguments::parse(words.to_vec(), syntax)?;
    let targets = arguments.operands().iter().map(|target| Ok(target.parse()?)).collect::<Result<_>>()?;
    let listener = TcpListener::bind(arguments.required::<String>("listen")?)?;

    let _link = Link::new(listener, targets, Duration::from_millis(arguments.value_or("delay-ms", 0)?))?;
    println!("ready");
    io::read_to_string(io::stdin())?;
    Ok(())
}
