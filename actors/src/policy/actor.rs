//! The policy's actor: answers at once what has been decided before, and has the rest worked out with the query work,
//! so that nobody waits behind a long one.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    claims::Claims,
    messages::control::{ControlReply, ControlRequest, RequestedTable, Verdict},
    state::Role,
};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

use super::core::{Evaluation, PolicyEngines};
use crate::{NodeCtx, RoleMessage, Wire, limits::bounds::Bound, metrics, observation, rpc::RoleGuard, task::caught};

/// Decisions worked out at once; more are refused, and asked for elsewhere.
const DECIDING_MAX: u64 = 256;

pub struct PolicyActor;

pub struct State {
    ctx: Arc<NodeCtx>,
    engines: PolicyEngines,
    deciding: Arc<Bound>,
    _entered: RoleGuard,
}

type Port = RpcReplyPort<Wire<ControlReply>>;

impl Actor for PolicyActor {
    type Msg = RoleMessage;
    type State = State;
    type Arguments = Arc<NodeCtx>;

    async fn pre_start(&self, myself: ActorRef<RoleMessage>, ctx: Arc<NodeCtx>) -> Result<State, ActorProcessingErr> {
        let entered = ctx.directory.enter(Role::Policy, myself);
        let deciding = ctx.bounds.open("policy.deciding_max", "", DECIDING_MAX);
        Ok(State { ctx, engines: PolicyEngines::default(), deciding, _entered: entered })
    }

    async fn handle(
        &self,
        _myself: ActorRef<RoleMessage>,
        message: RoleMessage,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let RoleMessage::Call(call, port) = message;
        match call.authorize(&state.ctx.mesh) {
            Ok(request @ (ControlRequest::Decide(_) | ControlRequest::Visibility(_))) => {
                state.work_out(request, port);
            }
            Ok(request) => {
                observation::reply(
                    port,
                    observation::answer_or_refuse(&state.ctx, &request, "a policy actor only decides"),
                );
            }
            Err(error) => observation::reply(port, ControlReply::Error(error)),
        }
        Ok(())
    }
}

impl State {
    fn work_out(&mut self, request: ControlRequest, port: Port) {
        let state = self.ctx.mesh.state();
        self.engines.update(&state.governance);
        let (requested, origin, claims) = match &request {
            ControlRequest::Decide(decide) => (&decide.requested, &decide.origin, &decide.claims),
            ControlRequest::Visibility(visibility_of) => {
                (&visibility_of.requested, &visibility_of.origin, &visibility_of.claims)
            }
            _ => return,
        };
        let evaluation = match self.evaluation(requested, origin, claims) {
            Ok(evaluation) => evaluation,
            Err(error) => return observation::reply(port, ControlReply::Error(error.at_node(self.ctx.node))),
        };
        let (node, epoch) = (self.ctx.node, state.epoch);
        if let ControlRequest::Decide(decide) = &request
            && let Some(policy_decision) = evaluation.kept(decide)
        {
            metrics::decision(policy_decision.verdict == Verdict::Permit, true);
            let decision = policy_decision.into_decision(decide.clone(), epoch, node);
            return observation::reply(port, ControlReply::Decision(decision));
        }
        let Some(taken) = self.deciding.try_taken() else {
            let error = MeshError::new(ErrorCode::QueueFull, format!("{DECIDING_MAX} decisions are under way"));
            return observation::reply(port, ControlReply::Error(error.at_node(node)));
        };
        // It computes until it is done, whoever still waits for it. That takes as long as there are policies, tables
        // and columns: milliseconds, or a good deal more.
        let deciding = Box::pin(async move {
            let answer = caught("a decision", async {
                Ok(match request {
                    ControlRequest::Decide(decide) => {
                        let policy_decision = evaluation.decide(&decide);
                        metrics::decision(policy_decision.verdict == Verdict::Permit, false);
                        ControlReply::Decision(policy_decision.into_decision(decide, epoch, node))
                    }
                    ControlRequest::Visibility(visibility_of) => ControlReply::Visibility(
                        evaluation.visibility_of(&visibility_of.principal, &visibility_of.requested),
                    ),
                    _ => return Err(MeshError::internal("not a question about policy")),
                })
            });
            observation::reply(port, answer.await.unwrap_or_else(ControlReply::Error));
        });
        drop(self.ctx.environment.queries.compute(Cores::One, deciding, Box::new(taken)));
    }

    fn evaluation(&mut self, requested: &[RequestedTable], origin: &str, claims: &Claims) -> Result<Evaluation> {
        let engine = self.engines.engine(requested)?;
        let request_context = self.engines.request_context(origin, claims, self.ctx.environment.clock.unix_ms());
        Ok(Evaluation { engine, request_context, decisions: self.engines.decisions().clone() })
    }
}
