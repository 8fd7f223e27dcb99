//! The probes of arm64. Only a 32-bit program can make 32-bit calls. What a probe calls is data behind its code.

use super::{BASE, Gate, elf_64};

/// The data is a number and three arguments.
const ONE_64: &[u32] = &[
    0x1000_0109, // adr x9, data
    0x2940_0128, // ldp w8, w0, [x9]
    0x2941_0921, // ldp w1, w2, [x9, #8]
    0xd400_0001, // svc #0
    0xf100_001f, // cmp x0, #0
    0xda80_a7e0, // csneg x0, xzr, x0, ge
    0xd280_0ba8, // mov x8, #93
    0xd400_0001, // svc #0
];

/// The same for 32-bit arm.
const ONE_32: &[u32] = &[
    0xe28f_4018, // adr r4, data
    0xe494_7004, // ldr r7, [r4], #4
    0xe894_0007, // ldm r4, {r0, r1, r2}
    0xef00_0000, // svc #0
    0xe270_0000, // rsbs r0, r0, #0
    0xb3a0_0000, // movlt r0, #0
    0xe3a0_7001, // mov r7, #1
    0xef00_0000, // svc #0
];

/// The data is entries of 20 bytes: number, result, and the line to print. The last number is -1.
const EACH_64: &[u32] = &[
    0x1000_0313, // adr x19, data
    0xb940_0268, // next: ldr w8, [x19]
    0x3100_051f, // cmn w8, #1
    0x5400_0240, // b.eq done
    0x9280_0000, // mov x0, #-1
    0xaa00_03e1, // mov x1, x0
    0xaa00_03e2, // mov x2, x0
    0xaa00_03e3, // mov x3, x0
    0xaa00_03e4, // mov x4, x0
    0xaa00_03e5, // mov x5, x0
    0xd400_0001, // svc #0
    0xb980_0661, // ldrsw x1, [x19, #4]
    0xeb01_001f, // cmp x0, x1
    0x5400_00c0, // b.eq good
    0xd280_0020, // mov x0, #1
    0x9100_2261, // add x1, x19, #8
    0xd280_0122, // mov x2, #9
    0xd280_0808, // mov x8, #64
    0xd400_0001, // svc #0
    0x9100_5273, // good: add x19, x19, #20
    0x17ff_ffed, // b next
    0xd280_0000, // done: mov x0, #0
    0xd280_0ba8, // mov x8, #93
    0xd400_0001, // svc #0
];

/// The same for 32-bit arm.
const EACH_32: &[u32] = &[
    0xe28f_8058, // adr r8, data
    0xe598_7000, // next: ldr r7, [r8]
    0xe377_0001, // cmn r7, #1
    0x0a00_0010, // beq done
    0xe3e0_0000, // mvn r0, #0
    0xe1a0_1000, // mov r1, r0
    0xe1a0_2000, // mov r2, r0
    0xe1a0_3000, // mov r3, r0
    0xe1a0_4000, // mov r4, r0
    0xe1a0_5000, // mov r5, r0
    0xef00_0000, // svc #0
    0xe598_1004, // ldr r1, [r8, #4]
    0xe150_0001, // cmp r0, r1
    0x0a00_0004, // beq good
    0xe3a0_0001, // mov r0, #1
    0xe288_1008, // add r1, r8, #8
    0xe3a0_2009, // mov r2, #9
    0xe3a0_7004, // mov r7, #4
    0xef00_0000, // svc #0
    0xe288_8014, // good: add r8, r8, #20
    0xeaff_ffeb, // b next
    0xe3a0_0000, // done: mov r0, #0
    0xe3a0_7001, // mov r7, #1
    0xef00_0000, // svc #0
];

/// A program that makes call `number` with `arguments` and exits with the error it got, or 0.
pub(super) fn one(gate: Gate, number: u32, arguments: [u32; 3]) -> Vec<u8> {
    let code = if gate == Gate::Native { ONE_64 } else { ONE_32 };
    program(gate, &bytes(&[code, &[number], &arguments].concat()))
}

/// A program that makes each call of `table` and prints the numbers whose result is another one.
pub(super) fn each(gate: Gate, table: &[(u32, i32)]) -> Vec<u8> {
    let mut code = bytes(if gate == Gate::Native { EACH_64 } else { EACH_32 });
    for (number, result) in table.iter().chain([&(u32::MAX, 0)]) {
        code.extend(bytes(&[*number, result.cast_unsigned()]));
        code.extend(format!("{number:08x}\n\0\0\0").bytes());
    }
    program(gate, &code)
}

fn bytes(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn program(gate: Gate, code: &[u8]) -> Vec<u8> {
    const HEADERS: u32 = 52 + 32;
    if gate == Gate::Native {
        return elf_64(183, code);
    }
    let size = HEADERS + u32::try_from(code.len()).expect("a small program");
    let mut elf = vec![0x7f, b'E', b'L', b'F', 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    elf.extend([2_u16, 40].into_iter().flat_map(u16::to_le_bytes)); // an executable of arm
    elf.extend(bytes(&[1, BASE + HEADERS, 52, 0, 0x0500_0000])); // entry, program headers, no section headers, EABI 5
    elf.extend([52_u16, 32, 1, 0, 0, 0].into_iter().flat_map(u16::to_le_bytes));
    elf.extend(bytes(&[1, 0, BASE, BASE, size, size, 5, 0x1_0000])); // load; readable, executable
    elf.extend(code);
    elf
}
