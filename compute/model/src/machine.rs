//! The hardware of a virtual machine, beyond its CPUs, memory and disk.

use crate::extensible;

extensible! {
    /// Firmware and devices of a virtual machine.
    #[schemars(rename = "MachineHardware")]
    pub struct Hardware {
        /// Boots with UEFI instead of a BIOS.
        uefi: bool,
    }
}
