//! Reports on BMCs: the slowest BMCs, those that refuse the login, and the statistics of each
//! conductor's sync pool (its scheduler of BMC calls). Also tests the login at BMCs that are not
//! yet enrolled as a node.

use super::error::AdminError;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use axum::extract::State;
use axum::http::StatusCode;
use baton_admin_types as wire;
use baton_model::endpoint::{BlockPrefix, BmcKey, Endpoint};
use baton_model::hardware::{HardwareType, Slot, bmc_target};
use baton_model::ids::{ConductorId, NodeId, WallMs};
use baton_model::json::Json;
use baton_model::machine::{BmcError, Call, CallResponse};
use baton_model::node::login_purpose::Purpose;
use baton_model::node::logins::age;
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use baton_model::port::power::{PoolReport, RefusedBmc, SlowNode};
use baton_model::settings::NodeSettings;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use uuid::Uuid;

/// Maximum number of rows per table.
const ROWS_MAX: usize = 100;

/// Maximum number of concurrent login tests. The tests bypass the sync pool and its limit on
/// concurrent calls, so this limit is much smaller than the pool's.
pub(super) const TRIES_MAX: usize = 16;

/// Timeout of a login test. Some BMCs need ten seconds for a login.
const TRY_LIMIT: Duration = Duration::from_secs(30);

const fn counts(pool: &PoolReport) -> wire::PoolCounts {
    let [user, recovery, sync] = pool.waiting;
    wire::PoolCounts {
        limit: pool.limit,
        in_flight: pool.in_flight[0],
        suspects_in_flight: pool.in_flight[1],
        waiting: wire::WaitingCalls {
            user,
            recovery,
            sync,
        },
        bmcs: pool.bmcs,
        silent: pool.silent,
        breakers_open: pool.breakers_open,
        refusing_login: pool.blocked_logins_total,
    }
}

/// `GET /admin/v1/bmcs`.
pub(super) async fn report(State(admin): AdminState) -> JsonReply<wire::Bmcs> {
    let reports = super::staleness::reports(&admin).await;
    let pool_reports: Vec<(ConductorId, &PoolReport)> = reports
        .iter()
        .filter_map(|(id, result)| Some((*id, &result.as_ref().ok()?.pool)))
        .collect();
    let mut slowest: Vec<(ConductorId, SlowNode)> = pool_reports
        .iter()
        .flat_map(|(id, pool)| pool.slowest.iter().map(|slow| (*id, *slow)))
        .collect();
    slowest.sort_by_key(|(_, slow)| (std::cmp::Reverse(slow.rtt_us), slow.node));
    slowest.truncate(ROWS_MAX);
    let mut refused: Vec<(ConductorId, &RefusedBmc)> = pool_reports
        .iter()
        .flat_map(|(id, pool)| pool.blocked_logins.iter().map(|broken| (*id, broken)))
        .collect();
    refused.sort_by_key(|(_, broken)| (std::cmp::Reverse(broken.since_ms), broken.node));
    refused.truncate(ROWS_MAX);

    let state = admin.ports.state.read();
    let name = |node: NodeId| state.node(node).and_then(|node| node.name.clone());
    let pools = reports
        .iter()
        .map(|(id, result)| wire::Pool {
            id: id.0,
            host: state.host_of(*id),
            error: result.as_ref().err().cloned(),
            counts: result.as_ref().ok().map(|report| counts(&report.pool)),
        })
        .collect();
    let slowest = slowest
        .into_iter()
        .map(|(id, slow)| wire::SlowBmc {
            node: slow.node.0,
            name: name(slow.node),
            conductor: state.host_of(id),
            rtt_us: slow.rtt_us,
        })
        .collect();
    let refusing = refused
        .into_iter()
        .map(|(id, broken)| wire::RefusingBmc {
            node: broken.node.0,
            name: name(broken.node),
            conductor: state.host_of(id),
            error: broken.error.clone(),
            since_ms: broken.since_ms,
            retry_in_ms: broken.retry_in_ms,
        })
        .collect();
    JsonReply::of(&wire::Bmcs {
        pools,
        slowest,
        refusing_login: refusing,
    })
}

/// The login tests that BMCs have refused within the window of the budget. They have no node whose
/// record could store them.
#[derive(Default)]
pub(super) struct RefusedTests(Mutex<Vec<(BmcKey, WallMs)>>);

impl RefusedTests {
    fn lock(&self) -> MutexGuard<'_, Vec<(BmcKey, WallMs)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks that the refusals of earlier tests and of the BMC's nodes leave room for a login.
fn check_budget(admin: &Admin, bmc: BmcKey) -> Result<(), AdminError> {
    let (now, window) = (
        admin.ports.env.clock.wall(),
        NodeSettings::default().login_window,
    );
    let mut refused = Vec::new();
    for node in admin.ports.state.read().with_logins(bmc) {
        refused.extend(node.logins.iter().flat_map(|one| one.refused.clone()));
    }
    let mut tests = admin.refused_tests.lock();
    tests.retain(|(_, at)| age(*at, now) < window);
    refused.extend(tests.iter().filter(|(of, _)| *of == bmc).map(|(_, at)| *at));
    drop(tests);
    Purpose::Test.wait(refused, now, window).map_or(Ok(()), |wait| {
        let text = format!(
            "The BMC has refused the last logins. baton does not log in again for {} s, so that the BMC does not lock the account.",
            wait.as_secs() + 1
        );
        Err(AdminError::new(StatusCode::BAD_GATEWAY, text))
    })
}

/// `POST /admin/v1/bmcs/try`: logs in to a BMC that is not enrolled as a node, and reads the power
/// state.
pub(super) async fn try_login(
    State(admin): AdminState,
    body: JsonBody<wire::LoginTestRequest>,
) -> JsonResult<wire::PowerRead> {
    let wanted = body.parse(r#""driver" and "driver_info""#)?;
    let mut node = NodeRecord::new(NodeId(Uuid::nil()), wanted.driver, WallMs(0));
    let kind = HardwareType::find(&node.driver);
    let power = kind.and_then(|kind| kind.supported(Slot::Power).first());
    Slot::Power.set(
        &mut node.interfaces,
        power.copied().unwrap_or_default().into(),
    );
    node.driver_info = Json::from_map(&wanted.driver_info);
    let target = bmc_target(&node)
        .map_err(|error| AdminError::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()))?;
    let _permit = admin.login_tests.acquire().await;
    let bmc = Endpoint::of(node.id, &target, BlockPrefix::default()).bmc;
    check_budget(&admin, bmc)?;
    let machines = &admin.ports.machines;
    let response = machines.call(&target, &Call::ReadPower, TRY_LIMIT).await;
    if matches!(response, Err(BmcError::Refused { .. })) {
        admin
            .refused_tests
            .lock()
            .push((bmc, admin.ports.env.clock.wall()));
    } else if response.is_ok() {
        admin.refused_tests.lock().retain(|(of, _)| *of != bmc);
    }
    machines.forget(&target).await;
    match response {
        Ok(CallResponse::Power(read)) => {
            let state = PowerState::from_reading(read.power);
            Ok(JsonReply::of(&wire::PowerRead {
                power_state: state.map(|state| state.to_string()),
            }))
        }
        Ok(_) => Ok(JsonReply::of(&wire::PowerRead { power_state: None })),
        Err(error) => Err(AdminError::new(StatusCode::BAD_GATEWAY, error.to_string())),
    }
}
