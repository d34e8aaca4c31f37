//! Reads the kinds of options that several commands have.

use arguments::Arguments;
use std::ops::RangeInclusive;

/// Returns the names in an option's comma-separated list, or all of `known` without the option.
pub fn select<'a>(given: &'a Arguments, option: &str, known: Vec<&'a str>) -> Result<Vec<&'a str>, String> {
    let Some(list) = given.text(option) else { return Ok(known) };
    match list.split(',').find(|name| !known.contains(name)) {
        Some(name) => Err(format!("--{option} {name}: want one of {}", known.join(", "))),
        None => Ok(list.split(',').collect()),
    }
}

pub fn number(
    given: &Arguments,
    option: &str,
    default: u64,
    allowed: RangeInclusive<u64>,
) -> Result<u64, String> {
    let value = given.value_or(option, default)?;
    if !allowed.contains(&value) {
        return Err(format!("--{option} {value}: want {} to {}", allowed.start(), allowed.end()));
    }
    Ok(value)
}
