//! Walks the stack of an interrupted thread with the `.eh_frame` tables of the loaded code.
//!
//! The system's unwinder takes locks and trusts the tables, so a signal handler cannot use it. [`Unwinder::walk`] does
//! not lock or allocate, and a wrong table cannot make it crash. A stack ends early at a frame that has no table, or
//! whose address is not an offset from the stack or frame pointer, as in some assembly routines.
//!
//! gimli reads the tables, on x86-64 and arm64. The crates that offer a whole profiler take long to compile.

use gimli::{
    BaseAddresses, CfaRule, EhFrame, EhFrameHdr, EndianSlice, NativeEndian, ParsedEhFrameHdr, Register,
    RegisterRule, UnwindContext, UnwindSection,
};
use std::{
    ffi::{c_int, c_void},
    io::{self, PipeReader, PipeWriter, Read},
    ops::Range,
    os::fd::AsRawFd,
    slice,
};

const IS_ARM: bool = cfg!(target_arch = "aarch64");
const STACK_POINTER: Register = if IS_ARM { gimli::AArch64::SP } else { gimli::X86_64::RSP };
const FRAME_POINTER: Register = if IS_ARM { gimli::AArch64::X29 } else { gimli::X86_64::RBP };
const RETURN_ADDRESS: Register = if IS_ARM { gimli::AArch64::X30 } else { gimli::X86_64::RA };
/// The bits of a code address. ARM's pointer authentication stores a signature above them.
const ADDRESS_MASK: u64 = (1 << 48) - 1;

/// The registers that identify a frame and lead to its caller.
#[derive(Clone, Copy)]
pub struct Registers {
    pc: u64,
    sp: u64,
    fp: u64,
    /// ARM's link register in the innermost frame; otherwise 0.
    lr: u64,
}

impl Registers {
    #[cfg(target_arch = "x86_64")]
    pub fn of(context: &libc::mcontext_t) -> Registers {
        let [pc, sp, fp] =
            [libc::REG_RIP, libc::REG_RSP, libc::REG_RBP].map(|at| context.gregs[at as usize] as u64);
        Registers { pc, sp, fp, lr: 0 }
    }

    #[cfg(target_arch = "aarch64")]
    pub fn of(context: &libc::mcontext_t) -> Registers {
        Registers { pc: context.pc, sp: context.sp, fp: context.regs[29], lr: context.regs[30] }
    }

    /// Never called, because [`Unwinder::new`] fails on these processors.
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    pub fn of(_: &libc::mcontext_t) -> Registers {
        Registers { pc: 0, sp: 0, fp: 0, lr: 0 }
    }
}

pub struct Unwinder {
    modules: Vec<Module>,
    context: UnwindContext<usize>,
    memory: MemoryReader,
}

impl Unwinder {
    /// Finds the tables of the code that is loaded now.
    pub fn new() -> io::Result<Unwinder> {
        unsafe extern "C" fn add(info: *mut libc::dl_phdr_info, _: usize, modules: *mut c_void) -> c_int {
            // SAFETY: `info` comes from the loader, and `modules` points to the vector below. The program never unloads
            // a library.
            unsafe { (*modules.cast::<Vec<Module>>()).extend(Module::new(&*info)) };
            0
        }

        if !IS_ARM && !cfg!(target_arch = "x86_64") {
            return Err(io::Error::other("cpu profiling needs an x86-64 or arm64 processor"));
        }

        let mut modules: Vec<Module> = Vec::new();
        // SAFETY: `add` uses the pointer with its real type, and only during this call.
        unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut modules).cast()) };

        let (reader, writer) = io::pipe()?;
        Ok(Unwinder { modules, context: UnwindContext::new(), memory: MemoryReader { reader, writer } })
    }

    /// Fills `frames` with the current address and the return addresses, and returns their number.
    pub fn walk(&mut self, mut registers: Registers, frames: &mut [usize]) -> usize {
        for (depth, frame) in frames.iter_mut().enumerate() {
            *frame = registers.pc as usize;
            // A return address follows its call, so it can lie in the next function.
            match self.caller(registers.pc - u64::from(depth > 0), registers) {
                Some(caller) if caller.pc != 0 => registers = caller,
                _ => return depth + 1,
            }
        }
        frames.len()
    }

    fn caller(&mut self, address: u64, callee: Registers) -> Option<Registers> {
        let Module { index, frames, bases, .. } =
            self.modules.iter().find(|module| module.code.contains(&address))?;
        let row = index
            .table()?
            .unwind_info_for_address(frames, bases, &mut self.context, address, EhFrame::cie_from_offset)
            .ok()?;

        // The canonical frame address is the caller's stack pointer.
        let sp = match *row.cfa() {
            CfaRule::RegisterAndOffset { register: STACK_POINTER, offset } => {
                callee.sp.checked_add_signed(offset)?
            }
            CfaRule::RegisterAndOffset { register: FRAME_POINTER, offset } => {
                callee.fp.checked_add_signed(offset)?
            }
            _ => return None,
        };

        let restore = |register, current| match row.register(register) {
            None | Some(RegisterRule::SameValue) => Some(current),
            Some(RegisterRule::Offset(offset)) => self.memory.read(sp.checked_add_signed(offset)?),
            Some(_) => None,
        };
        let pc = restore(RETURN_ADDRESS, callee.lr)? & ADDRESS_MASK;
        Some(Registers { pc, sp, fp: restore(FRAME_POINTER, callee.fp)?, lr: 0 })
    }
}

/// The unwind tables of the program or of a shared library.
struct Module {
    code: Range<u64>,
    index: ParsedEhFrameHdr<EndianSlice<'static, NativeEndian>>,
    frames: EhFrame<EndianSlice<'static, NativeEndian>>,
    bases: BaseAddresses,
}

impl Module {
    /// # Safety
    /// `info` must describe a module that stays loaded.
    unsafe fn new(info: &libc::dl_phdr_info) -> Option<Module> {
        // SAFETY: the loader gives the address and the number of the module's program headers.
        let headers = unsafe { slice::from_raw_parts(info.dlpi_phdr, info.dlpi_phnum.into()) };
        let start = |header: &libc::Elf64_Phdr| info.dlpi_addr.wrapping_add(header.p_vaddr);
        let read_only = headers
            .iter()
            .filter(|header| header.p_type == libc::PT_LOAD && header.p_flags & !libc::PF_X == libc::PF_R)
            .map(|header| start(header)..start(header) + header.p_memsz);

        // The sizes of sections are not loaded, so a table is taken to end with its segment.
        let bytes_from = |address: u64| {
            let end = read_only.clone().find(|segment| segment.contains(&address))?.end;
            // SAFETY: the range lies in a read-only segment, which stays mapped.
            Some(unsafe { slice::from_raw_parts(address as *const u8, (end - address) as usize) })
        };

        let index_address = start(headers.iter().find(|header| header.p_type == libc::PT_GNU_EH_FRAME)?);
        let bases = BaseAddresses::default().set_eh_frame_hdr(index_address);
        let index = EhFrameHdr::new(bytes_from(index_address)?, NativeEndian).parse(&bases, 8).ok()?;

        let frames_address = index.eh_frame_ptr().direct().ok()?;
        let mut frames = EhFrame::new(bytes_from(frames_address)?, NativeEndian);
        if IS_ARM {
            frames.set_vendor(gimli::Vendor::AArch64);
        }

        let code = read_only.reduce(|first, last| first.start..last.end)?;
        Some(Module { code, index, frames, bases: bases.set_eh_frame(frames_address) })
    }
}

/// Reads the process's memory through a pipe, so that a bad address gives an error instead of a crash.
struct MemoryReader {
    reader: PipeReader,
    writer: PipeWriter,
}

impl MemoryReader {
    fn read(&self, address: u64) -> Option<u64> {
        let mut word = [0; 8];
        // SAFETY: the kernel checks the address, and only reads from it.
        let written = unsafe { libc::write(self.writer.as_raw_fd(), address as *const c_void, word.len()) };
        let written = usize::try_from(written).ok()?;
        // The pipe is drained after a partial write too, or the next read would get these bytes.
        (&self.reader).read_exact(&mut word[..written]).ok()?;
        (written == word.len()).then_some(u64::from_ne_bytes(word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_addresses_end_the_stack() {
        let mut unwinder = Unwinder::new().unwrap();
        for pc in [0, u64::MAX, bad_addresses_end_the_stack as *const () as u64] {
            for sp in [0, 8, u64::MAX].repeat(50) {
                assert_eq!(unwinder.walk(Registers { pc, sp, fp: sp, lr: 0 }, &mut [0; 4]), 1);
            }
        }
        let word = 7_u64;
        assert_eq!(unwinder.memory.read(&raw const word as u64), Some(7));
    }
}
