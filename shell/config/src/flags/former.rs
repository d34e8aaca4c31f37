//! Translates the settings of etcd 3.4 to 3.6 into the current ones, by the table in [`former`].
//!
//! This runs once, after all sources are read and before the log is set up, so it returns its warnings.

use super::{
    Flags, Value,
    table::{
        self,
        former::{self, Former, FormerValue, Meaning},
    },
};

/// Sets the successor of each former flag that was given, and returns one warning for each. Fails if a setting asks
/// for a removed feature, or contradicts its successor.
pub(crate) fn translate(flags: &mut Flags) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    for former in former::FLAGS {
        if flags.is_given(former.row.name) {
            warnings.push(translate_flag(flags, former)?);
        }
    }

    for FormerValue { flag, old, new } in former::VALUES {
        if flags.text(flag) == old {
            flags.put(table::find(flag), Value::Text(new.to_owned()));
            warnings.push(format!("--{flag}={old} is deprecated; use --{flag}={new}"));
        }
    }

    // With a retention, etcd 3.5 took an empty mode and then never compacted. That mistake stays an error.
    if flags.text("auto-compaction-mode").is_empty()
        && ["", "0"].contains(&flags.text("auto-compaction-retention"))
    {
        flags.reset("auto-compaction-mode");
        warnings.push(
            "an empty --auto-compaction-mode is deprecated; use --auto-compaction-mode=periodic".to_owned(),
        );
    }

    Ok(warnings)
}

fn translate_flag(flags: &mut Flags, Former { row, meaning }: &Former) -> Result<String, String> {
    let old = row.name;
    let value = flags.value(row.name).clone();
    let is_zero = value == row.kind.empty();

    let successor = match *meaning {
        Meaning::Renamed(new) => {
            if flags.is_given(new) && *flags.value(new) != value {
                return Err(format!(
                    "cannot set --{old} and --{new} at the same time, please use --{new} only"
                ));
            }
            flags.put(table::find(new), value);
            new.to_owned()
        }
        Meaning::Gate(gate) => set_gate(flags, old, gate)?,
        Meaning::Fallback(new) | Meaning::Implies(new, _) if flags.is_given(new) => {
            return Ok(format!("--{old} is deprecated, and --{new} overrides it"));
        }
        Meaning::Fallback(new) | Meaning::Implies(new, _) if is_zero => new.to_owned(),
        Meaning::Fallback(new) => {
            flags.put(table::find(new), value);
            new.to_owned()
        }
        Meaning::Implies(new, text) => {
            flags.set(table::find(new), text)?;
            format!("{new}={text}")
        }
        Meaning::Removed { feature, .. } if is_zero || value == Value::Text("off".to_owned()) => {
            return Ok(format!("--{old} has no effect: {feature} was removed"));
        }
        Meaning::Removed { feature, instead } => {
            return Err(format!(
                "--{old} asks for {feature}, which etcd 3.6 removed; drop the setting, and {instead}"
            ));
        }
        Meaning::NoEffect(reason) => return Ok(format!("--{old} has no effect: {reason}")),
    };

    Ok(format!("--{old} is deprecated; use --{successor}"))
}

/// Sets `gate` to the value of the flag `old`, and returns the flag that does the same.
fn set_gate(flags: &mut Flags, old: &str, gate: &str) -> Result<String, String> {
    let enabled = flags.bool(old);
    if let Some(other) = flags.gates().given(gate).filter(|other| *other != enabled) {
        let new = format!("--feature-gates={gate}={other}");
        return Err(format!(
            "cannot specify both flags: --{old}={enabled} and {new} at the same time, please just use {new}"
        ));
    }

    let setting = format!("{gate}={enabled}");
    flags.set(table::find("feature-gates"), &setting)?;
    Ok(format!("feature-gates={setting}"))
}

#[cfg(test)]
mod tests;
