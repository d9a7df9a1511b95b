mod certificates;
mod early;
mod scenarios;
mod version;
mod world;
