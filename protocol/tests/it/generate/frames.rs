//! Visits a sample of every message.

/// Calls `$check::<T>(name, value, limit, kind)` with one value of every variant of every message that has a frame.
#[macro_export]
macro_rules! for_each_message {
    ($dice:expr, $check:ident) => {{
        use greylag_protocol::{
            MeshError,
            frame::FrameKind,
            messages::{
                authority::*, chaos::*, control::*, edge::*, forward::*, health::*, history::*, join::*, relay::*,
            },
            state::{Command, ControlState, Outcome},
        };
        use $crate::generate::messages::Each;
        let dice = &mut *$dice;
        EdgeCall::each(dice).iter().for_each(|m| $check(FrameKind::Request, m));
        EdgeRequest::each(dice).iter().for_each(|m| $check(FrameKind::Request, m));
        Subquery::each(dice).iter().for_each(|m| $check(FrameKind::Request, m));
        EdgeReply::each(dice).iter().for_each(|m| $check(FrameKind::Reply, m));
        Trailer::each(dice).iter().for_each(|m| $check(FrameKind::Trailer, m));
        MeshError::each(dice).iter().for_each(|m| $check(FrameKind::Error, m));
        JoinRequest::each(dice).iter().for_each(|m| $check(FrameKind::Join, m));
        JoinBody::each(dice).iter().for_each(|m| $check(FrameKind::Join, m));
        JoinReply::each(dice).iter().for_each(|m| $check(FrameKind::Join, m));
        JoinReplyBody::each(dice).iter().for_each(|m| $check(FrameKind::Join, m));
        ControlRequest::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        SignedCall::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        AddressedCall::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        ControlReply::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        ForwardRequest::each(dice).iter().for_each(|m| $check(FrameKind::Forward, m));
        ForwardReply::each(dice).iter().for_each(|m| $check(FrameKind::Forward, m));
        HealthRequest::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        HealthReply::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        RelayRequest::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        RelayReply::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        ChaosRequest::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        ChaosReply::each(dice).iter().for_each(|m| $check(FrameKind::Control, m));
        HistoryRequest::each(dice).iter().for_each(|m| $check(FrameKind::Request, m));
        HistoryReply::each(dice).iter().for_each(|m| $check(FrameKind::Request, m));
        AuthorityRequest::each(dice).iter().for_each(|m| $check(FrameKind::Authority, m));
        AuthorityReply::each(dice).iter().for_each(|m| $check(FrameKind::Authority, m));
        Command::each(dice).iter().for_each(|m| $check(FrameKind::Forward, m));
        Outcome::each(dice).iter().for_each(|m| $check(FrameKind::Forward, m));
        ControlState::each(dice).iter().for_each(|m| $check(FrameKind::Forward, m));
    }};
}
