//! Shared test tools. The product's crates use them in their tests, and with the features `chaos` and `simulation`; normal
//! builds don't contain them.
//!
//! | module | content |
//! | --- | --- |
//! | [`chaos`] | faults and power losses on the disk of a real process |
//! | [`sim`] | an in-memory disk with faults, which can lose power at any operation |
//! | [`power_loss`] | the effects of a power loss, the same for both disks |
//! | [`planted`] | known bugs that the chaos harness must find |
//! | [`ports`] | ports that no other test can take |
//! | [`search`] | finds markers and keys in bytes |
//! | [`LogCapture`] | captures log messages |
//! | [`simulation`] | results of deterministic simulations |
//! | [`seeds`] | reproducible seeds of random tests |

pub mod chaos;
mod log_capture;
pub mod planted;
pub mod ports;
pub mod power_loss;
pub mod search;
pub mod seeds;
pub mod sim;
pub mod simulation;

pub use log_capture::LogCapture;
pub use seeds::seeded;
pub use sim::SimDisk;
