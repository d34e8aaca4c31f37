//! `quorate keys`.
