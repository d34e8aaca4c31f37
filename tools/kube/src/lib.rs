//! `quorate kube`.
