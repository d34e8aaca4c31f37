//! Huffman decoding of HPACK strings. The server's own headers are not Huffman coded.
//!
//! The code of RFC 7541, appendix B, is expanded at compile time into a state machine that consumes four bits per step.
//! A state is an inner node of the code tree. No code is shorter than five bits, so a step yields at most one symbol.

/// Code and its length in bits, by symbol; RFC 7541, appendix B, without the end-of-string symbol (thirty ones).
const CODES: [(u32, u8); 256] = [
    (0x1ff8, 13),
    (0x7fffd8, 23),
    (0xfffffe2, 28),
    (0xfffffe3, 28),
    (0xfffffe4, 28),
    (0xfffffe5, 28),
    (0xfffffe6, 28),
    (0xfffffe7, 28),
    (0xfffffe8, 28),
    (0xffffea, 24),
    (0x3ffffffc, 30),
    (0xfffffe9, 28),
    (0xfffffea, 28),
    (0x3ffffffd, 30),
    (0xfffffeb, 28),
    (0xfffffec, 28),
    (0xfffffed, 28),
    (0xfffffee, 28),
    (0xfffffef, 28),
    (0xffffff0, 28),
    (0xffffff1, 28),
    (0xffffff2, 28),
    (0x3ffffffe, 30),
    (0xffffff3, 28),
    (0xffffff4, 28),
    (0xffffff5, 28),
    (0xffffff6, 28),
    (0xffffff7, 28),
    (0xffffff8, 28),
    (0xffffff9, 28),
    (0xffffffa, 28),
    (0xffffffb, 28),
    (0x14, 6),
    (0x3f8, 10),
    (0x3f9, 10),
    (0xffa, 12),
    (0x1ff9, 13),
    (0x15, 6),
    (0xf8, 8),
    (0x7fa, 11),
    (0x3fa, 10),
    (0x3fb, 10),
    (0xf9, 8),
    (0x7fb, 11),
    (0xfa, 8),
    (0x16, 6),
    (0x17, 6),
    (0x18, 6),
    (0x0, 5),
    (0x1, 5),
    (0x2, 5),
    (0x19, 6),
    (0x1a, 6),
    (0x1b, 6),
    (0x1c, 6),
    (0x1d, 6),
    (0x1e, 6),
    (0x1f, 6),
    (0x5c, 7),
    (0xfb, 8),
    (0x7ffc, 15),
    (0x20, 6),
    (0xffb, 12),
    (0x3fc, 10),
    (0x1ffa, 13),
    (0x21, 6),
    (0x5d, 7),
    (0x5e, 7),
    (0x5f, 7),
    (0x60, 7),
    (0x61, 7),
    (0x62, 7),
    (0x63, 7),
    (0x64, 7),
    (0x65, 7),
    (0x66, 7),
    (0x67, 7),
    (0x68, 7),
    (0x69, 7),
    (0x6a, 7),
    (0x6b, 7),
    (0x6c, 7),
    (0x6d, 7),
    (0x6e, 7),
    (0x6f, 7),
    (0x70, 7),
    (0x71, 7),
    (0x72, 7),
    (0xfc, 8),
    (0x73, 7),
    (0xfd, 8),
    (0x1ffb, 13),
    (0x7fff0, 19),
    (0x1ffc, 13),
    (0x3ffc, 14),
    (0x22, 6),
    (0x7ffd, 15),
    (0x3, 5),
    (0x23, 6),
    (0x4, 5),
    (0x24, 6),
    (0x5, 5),
    (0x25, 6),
    (0x26, 6),
    (0x27, 6),
    (0x6, 5),
    (0x74, 7),
    (0x75, 7),
    (0x28, 6),
    (0x29, 6),
    (0x2a, 6),
    (0x7, 5),
    (0x2b, 6),
    (0x76, 7),
    (0x2c, 6),
    (0x8, 5),
    (0x9, 5),
    (0x2d, 6),
    (0x77, 7),
    (0x78, 7),
    (0x79, 7),
    (0x7a, 7),
    (0x7b, 7),
    (0x7ffe, 15),
    (0x7fc, 11),
    (0x3ffd, 14),
    (0x1ffd, 13),
    (0xffffffc, 28),
    (0xfffe6, 20),
    (0x3fffd2, 22),
    (0xfffe7, 20),
    (0xfffe8, 20),
    (0x3fffd3, 22),
    (0x3fffd4, 22),
    (0x3fffd5, 22),
    (0x7fffd9, 23),
    (0x3fffd6, 22),
    (0x7fffda, 23),
    (0x7fffdb, 23),
    (0x7fffdc, 23),
    (0x7fffdd, 23),
    (0x7fffde, 23),
    (0xffffeb, 24),
    (0x7fffdf, 23),
    (0xffffec, 24),
    (0xffffed, 24),
    (0x3fffd7, 22),
    (0x7fffe0, 23),
    (0xffffee, 24),
    (0x7fffe1, 23),
    (0x7fffe2, 23),
    (0x7fffe3, 23),
    (0x7fffe4, 23),
    (0x1fffdc, 21),
    (0x3fffd8, 22),
    (0x7fffe5, 23),
    (0x3fffd9, 22),
    (0x7fffe6, 23),
    (0x7fffe7, 23),
    (0xffffef, 24),
    (0x3fffda, 22),
    (0x1fffdd, 21),
    (0xfffe9, 20),
    (0x3fffdb, 22),
    (0x3fffdc, 22),
    (0x7fffe8, 23),
    (0x7fffe9, 23),
    (0x1fffde, 21),
    (0x7fffea, 23),
    (0x3fffdd, 22),
    (0x3fffde, 22),
    (0xfffff0, 24),
    (0x1fffdf, 21),
    (0x3fffdf, 22),
    (0x7fffeb, 23),
    (0x7fffec, 23),
    (0x1fffe0, 21),
    (0x1fffe1, 21),
    (0x3fffe0, 22),
    (0x1fffe2, 21),
    (0x7fffed, 23),
    (0x3fffe1, 22),
    (0x7fffee, 23),
    (0x7fffef, 23),
    (0xfffea, 20),
    (0x3fffe2, 22),
    (0x3fffe3, 22),
    (0x3fffe4, 22),
    (0x7ffff0, 23),
    (0x3fffe5, 22),
    (0x3fffe6, 22),
    (0x7ffff1, 23),
    (0x3ffffe0, 26),
    (0x3ffffe1, 26),
    (0xfffeb, 20),
    (0x7fff1, 19),
    (0x3fffe7, 22),
    (0x7ffff2, 23),
    (0x3fffe8, 22),
    (0x1ffffec, 25),
    (0x3ffffe2, 26),
    (0x3ffffe3, 26),
    (0x3ffffe4, 26),
    (0x7ffffde, 27),
    (0x7ffffdf, 27),
    (0x3ffffe5, 26),
    (0xfffff1, 24),
    (0x1ffffed, 25),
    (0x7fff2, 19),
    (0x1fffe3, 21),
    (0x3ffffe6, 26),
    (0x7ffffe0, 27),
    (0x7ffffe1, 27),
    (0x3ffffe7, 26),
    (0x7ffffe2, 27),
    (0xfffff2, 24),
    (0x1fffe4, 21),
    (0x1fffe5, 21),
    (0x3ffffe8, 26),
    (0x3ffffe9, 26),
    (0xffffffd, 28),
    (0x7ffffe3, 27),
    (0x7ffffe4, 27),
    (0x7ffffe5, 27),
    (0xfffec, 20),
    (0xfffff3, 24),
    (0xfffed, 20),
    (0x1fffe6, 21),
    (0x3fffe9, 22),
    (0x1fffe7, 21),
    (0x1fffe8, 21),
    (0x7ffff3, 23),
    (0x3fffea, 22),
    (0x3fffeb, 22),
    (0x1ffffee, 25),
    (0x1ffffef, 25),
    (0xfffff4, 24),
    (0xfffff5, 24),
    (0x3ffffea, 26),
    (0x7ffff4, 23),
    (0x3ffffeb, 26),
    (0x7ffffe6, 27),
    (0x3ffffec, 26),
    (0x3ffffed, 26),
    (0x7ffffe7, 27),
    (0x7ffffe8, 27),
    (0x7ffffe9, 27),
    (0x7ffffea, 27),
    (0x7ffffeb, 27),
    (0xffffffe, 28),
    (0x7ffffec, 27),
    (0x7ffffed, 27),
    (0x7ffffee, 27),
    (0x7ffffef, 27),
    (0x7fffff0, 27),
    (0x3ffffee, 26),
];

const STATES: usize = 256;
/// A transition: the next state in bits 0 to 7, a symbol in bits 8 to 15 if [`EMIT`] is set, and flags.
type Step = u32;
const EMIT: Step = 1 << 16;
const FAIL: Step = 1 << 17;
/// The input may end after this step: at most seven bits, all ones, follow the last symbol.
const ACCEPT: Step = 1 << 18;

static STEPS: [[Step; 16]; STATES] = steps();

/// Builds the code tree as the two children of every inner node. A child below 256 is the index of an inner node,
/// `u16::MAX` is a missing child, and any other value is a leaf: its symbol plus 256.
const fn tree() -> [[u16; 2]; STATES] {
    let mut nodes = [[u16::MAX; 2]; STATES];
    let mut used = 1;
    let mut symbol = 0;

    while symbol < 256 {
        let (code, length) = CODES[symbol];
        let mut node = 0;
        let mut bit = length;
        while bit > 1 {
            bit -= 1;
            let side = (code >> bit & 1) as usize;
            if nodes[node][side] == u16::MAX {
                nodes[node][side] = used;
                used += 1;
            }
            node = nodes[node][side] as usize;
        }

        nodes[node][(code & 1) as usize] = 256 + symbol as u16;
        symbol += 1;
    }
    nodes
}

/// Returns, for each node, whether the input may end there. That is true for the root, and for the nodes that valid
/// padding (one to seven 1 bits) leads to.
const fn accepting(nodes: &[[u16; 2]; STATES]) -> [bool; STATES] {
    let mut accept = [false; STATES];
    let mut node = 0;
    let mut ones = 0;
    while ones <= 7 {
        accept[node] = true;
        node = nodes[node][1] as usize;
        ones += 1;
    }
    accept
}

const fn steps() -> [[Step; 16]; STATES] {
    let nodes = tree();
    let accept = accepting(&nodes);

    let mut steps = [[FAIL; 16]; STATES];
    let mut state = 0;
    while state < STATES {
        let mut nibble = 0;
        while nibble < 16 {
            steps[state][nibble] = step(&nodes, &accept, state, nibble);
            nibble += 1;
        }
        state += 1;
    }
    steps
}

const fn step(nodes: &[[u16; 2]; STATES], accept: &[bool; STATES], state: usize, nibble: usize) -> Step {
    let mut node = state;
    let mut emitted = 0;
    let mut bit = 4;
    while bit > 0 {
        bit -= 1;
        let next = nodes[node][nibble >> bit & 1];
        if next == u16::MAX {
            return FAIL;
        }
        if next >= 256 {
            emitted = EMIT | ((next - 256) as Step) << 8;
            node = 0;
        } else {
            node = next as usize;
        }
    }

    node as Step | emitted | if accept[node] { ACCEPT } else { 0 }
}

/// Appends the decoded text. Returns false, leaving partial output, if the input contains the end-of-string symbol or
/// its padding is longer than seven bits or not all ones.
pub(super) fn decode(text: &[u8], out: &mut Vec<u8>) -> bool {
    let mut state = 0;
    let mut last = ACCEPT;
    for &byte in text {
        for nibble in [byte >> 4, byte & 15] {
            last = STEPS[state][nibble as usize];
            if last & FAIL != 0 {
                return false;
            }
            if last & EMIT != 0 {
                out.push((last >> 8) as u8);
            }
            state = (last & 0xff) as usize;
        }
    }

    last & ACCEPT != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(text: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut bits = 0u64;
        let mut held = 0u32;
        for &byte in text {
            let (code, length) = CODES[byte as usize];
            bits = bits << length | u64::from(code);
            held += u32::from(length);
            while held >= 8 {
                held -= 8;
                out.push((bits >> held) as u8);
            }
        }
        if held > 0 {
            out.push((bits << (8 - held)) as u8 | (0xff >> held));
        }
        out
    }

    #[test]
    fn every_symbol_pair_round_trips() {
        for a in 0..=255u8 {
            for b in 0..=255u8 {
                let mut out = Vec::new();
                assert!(decode(&encode(&[a, b]), &mut out), "{a} {b}");
                assert_eq!(out, [a, b]);
            }
        }
    }

    #[test]
    fn rfc_example() {
        let mut out = Vec::new();
        assert!(decode(&[0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff], &mut out));
        assert_eq!(out, b"www.example.com");
    }

    #[test]
    fn bad_padding_is_refused() {
        // The inputs are: padding with zeros, padding longer than seven bits, and the end-of-string symbol.
        for text in [&[0b0001_1000][..], &[0b0001_1111, 0xff], &[0xff, 0xff, 0xff, 0xfc]] {
            assert!(!decode(text, &mut Vec::new()), "{text:x?}");
        }
    }
}
