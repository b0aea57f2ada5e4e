//! Fixed scenarios that show that a fault hurts only what it touches. Unlike the nemesis, they allow no error at a
//! coordinator that still has a path to the sources.

mod links;
mod load;
mod zones;

use std::{path::Path, time::Duration};

use clap::ValueEnum;

use self::load::Load;
use crate::{
    net::Network,
    report::say,
    stage::{Cast, Stage},
};

/// Longest wait for a step that has no promised time.
const PATIENCE: Duration = Duration::from_secs(60);
/// Without `--strict`, promised times count this many times over, for a machine that is busy.
const LENIENCY: u32 = 4;

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Scenario {
    /// Cuts each link of five nodes and a restricted edge in turn
    Links,
    /// Grows three nodes to seven in three zones, and kills the first zone
    Zones,
}

impl Scenario {
    /// Returns whether the mesh has kept its promises.
    pub async fn play(self, network: Network, dir: &Path, binary: &Path, is_strict: bool) -> anyhow::Result<bool> {
        let cast: Cast = match self {
            Self::Links => links::CAST,
            Self::Zones => zones::CAST,
        };
        let stage = Stage::set(network, dir, binary, cast).await?;
        let load = Load::prepare(&stage).await?;
        let leniency = if is_strict { 1 } else { LENIENCY };
        let played = match self {
            Self::Links => links::cut_each_link(&stage, &load, leniency).await,
            Self::Zones => zones::lose_first_zone(&stage, &load, leniency).await,
        };
        if let Err(error) = &played {
            say(&format!("FAILED: {error:#}"));
        }
        Ok(played.is_ok())
    }
}
