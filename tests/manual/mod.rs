//! The manual's commands and procedures, and the package that they use.

mod command_line;
mod documented_commands;
mod guides;
mod migration;
mod operators;
mod owners;
mod package;
mod tpm;
mod versions;
mod walkthrough;
