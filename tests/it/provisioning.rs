//! Inspection, cleaning and deployment, with their images and networks.

mod boot_script;
mod causes;
mod deploy;
mod disabled;
mod disks;
mod drivers;
mod early_boots;
pub(crate) mod image_copies;
mod inspection;
mod interruptions;
mod neutron;
mod objects;
mod switches;
mod walk;
