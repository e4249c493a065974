//! Tests of Redfish sessions and basic authentication, including expired sessions and refused
//! logins.

use super::Calls as _;
use super::fake::{FakeBmc, error, error_body};
use super::server::{Reply, Server, http_response};
use super::{BUDGET, PASSWORD, client, target};
use baton_bmc::client::BmcClient;
use baton_bmc::read_only::ReadOnly;
use baton_bmc::redfish::{RedfishClient, RedfishConfig};
use baton_model::driver::BmcTarget;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, Call, CallResponse, ErrorClass, PowerAction, PowerRead,
    PowerReading,
};
use baton_model::port::machine::Machines as _;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[tokio::test]
async fn an_expired_session_is_renewed_once_and_unnoticed() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    server.take_lines();
    bmc.state().sessions.clear();
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
    assert_eq!(
        server.take_lines(),
        [
            "GET /redfish/v1/Systems/1",
            "POST /redfish/v1/SessionService/Sessions",
            "GET /redfish/v1/Systems/1",
        ]
    );
    assert_eq!(server.connections(), 1);
}

/// The time limit of a call to a BMC that takes twice as long for a login.
const SHORT: Duration = Duration::from_millis(500);

/// Starts a BMC that delays its response to each request with a password.
async fn slow_to_log_in(bmc: &FakeBmc) -> Server {
    let handler = bmc.handler();
    Server::plain(move |seen| {
        let is_basic = seen.header("authorization").is_some() && seen.path.contains("/Systems");
        let has_password = is_basic || seen.path.ends_with("/Sessions");
        Reply::Late(SHORT * 2 * u32::from(has_password), Box::new(handler(seen)))
    })
    .await
}

#[tokio::test]
async fn a_slow_refusal_is_awaited_past_the_deadline() {
    for auth in ["session", "basic"] {
        let server = slow_to_log_in(&FakeBmc::new()).await;
        let info = json!({"redfish_auth_type": auth, "redfish_password": "wrong"});
        let read = client()
            .power_state(&target(&server.origin, info), SHORT)
            .await;
        assert!(
            matches!(read, Err(BmcError::Refused { .. })),
            "{auth}: {read:?}"
        );
    }
}

#[tokio::test]
async fn a_basic_password_that_got_no_response_is_awaited_the_next_time() {
    let (handler, is_changed) = (FakeBmc::new().handler(), Arc::new(AtomicBool::new(false)));
    let refuses = Arc::clone(&is_changed);
    let server = Server::plain(move |seen| match refuses.load(Ordering::Relaxed) {
        true => Reply::Late(SHORT * 2, Box::new(error(401, "", ""))),
        false => handler(seen),
    })
    .await;
    let info = json!({"redfish_auth_type": "basic"});
    let (client, target) = (client(), target(&server.origin, info));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    is_changed.store(true, Ordering::Relaxed);
    let first = client.power_state(&target, SHORT).await;
    assert!(matches!(first, Err(BmcError::Silent { .. })), "{first:?}");
    let next = client.power_state(&target, SHORT).await;
    assert!(matches!(next, Err(BmcError::Refused { .. })), "{next:?}");
}

#[tokio::test]
async fn a_login_that_ends_past_the_deadline_keeps_its_session_and_sends_nothing_more() {
    let server = slow_to_log_in(&FakeBmc::new()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let read = client.power_state(&target, SHORT).await;
    assert!(matches!(read, Err(BmcError::Silent { .. })), "{read:?}");
    let last = server.take_lines().pop();
    assert_eq!(last.unwrap(), "POST /redfish/v1/SessionService/Sessions");
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    assert_eq!(client.stats().logins, 1);
}

#[tokio::test]
async fn a_session_is_renewed_every_day() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let client = RedfishClient::new(RedfishConfig {
        target_idle: Duration::from_hours(48),
        ..RedfishConfig::default()
    });
    let target = target(&server.origin, json!({}));
    for (hours, logins) in [(0, 1), (23, 1), (2, 2), (1, 2)] {
        tokio::time::pause();
        tokio::time::advance(Duration::from_hours(hours)).await;
        tokio::time::resume();
        assert!(client.power_state(&target, BUDGET).await.is_ok());
        assert_eq!(client.stats().logins, logins, "after {hours} hours more");
        assert_eq!(bmc.state().sessions.len(), 1, "the old one is closed");
    }
}

#[tokio::test]
async fn a_storm_of_401_ends_after_one_new_login() {
    let bmc = FakeBmc::new();
    let handler = bmc.handler();
    let server = Server::plain(move |seen| {
        if seen.path == "/redfish/v1/Systems/1" {
            http_response(401, &[], "")
        } else {
            handler(seen)
        }
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let error = client
        .power_state(&target, BUDGET)
        .await
        .expect_err("refused");
    assert!(
        matches!(&error, BmcError::Refused { username, .. } if &**username == "admin"),
        "{error}"
    );
    let lines = server.take_lines();
    let logins = lines.iter().filter(|line| line.starts_with("POST")).count();
    assert!(logins <= 2, "{lines:?}");
    assert!(lines.len() <= 7, "{lines:?}");
}

/// 403 means that an authenticated user lacks a permission (DSP0266). The client treats 403 as a
/// refused login only if the request itself logs in. That is the POST that creates a session, or
/// the first request with basic authentication.
#[tokio::test]
async fn a_user_without_a_right_is_no_refused_login() {
    for (auth, at, refused) in [
        ("session", "/redfish/v1/SessionService/Sessions", true),
        ("basic", "/redfish/v1/Systems/1", true),
        ("session", "/redfish/v1/Systems/1", false),
    ] {
        let bmc = FakeBmc::new();
        let server = Server::plain(move |seen| {
            if seen.path == at {
                error(403, "Base.1.8.InsufficientPrivilege", "you may not")
            } else {
                bmc.respond(seen)
            }
        })
        .await;
        let extra =
            json!({"redfish_auth_type": auth, "redfish_system_id": "/redfish/v1/Systems/1"});
        let target = target(&server.origin, extra);
        let error = client().power_state(&target, BUDGET).await;
        let error = error.expect_err("it may not");
        let is_refused = matches!(error, BmcError::Refused { .. });
        assert_eq!(is_refused, refused, "{auth} {at}: {error}");
        assert!(error.to_string().contains("you may not"), "{error}");
    }
}

#[tokio::test]
async fn a_command_that_the_user_may_not_send_is_declined_in_the_bmcs_words() {
    let bmc = FakeBmc::new();
    bmc.state().reset_response = Some((
        403,
        error_body("Base.1.8.InsufficientPrivilege", "you may not"),
    ));
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let read = client.call(&target, &Call::ReadPower, BUDGET).await;
    let Ok(CallResponse::Power(PowerRead {
        session: Some(BmcSession::Redfish(session)),
        ..
    })) = read
    else {
        panic!("no session: {read:?}");
    };
    let off = BmcCommand::Power(PowerAction::Off);
    let error = client.send_in(&target, off, Some(&session)).await;
    let error = error.expect_err("it may not");
    assert!(matches!(error, BmcError::Declined { .. }), "{error}");
    assert!(error.to_string().contains("you may not"), "{error}");
    assert_eq!(
        bmc.state().sessions_made,
        1,
        "the session is as good as before"
    );
}

#[tokio::test]
async fn basic_credentials_that_have_worked_are_not_refused_by_403() {
    let bmc = FakeBmc::new();
    bmc.state().reset_response = Some((403, error_body("Base.1.8.InsufficientPrivilege", "no")));
    let server = Server::plain(bmc.handler()).await;
    let target = target(&server.origin, json!({"redfish_auth_type": "basic"}));
    let client = client();
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    let result = client
        .power_action(&target, PowerAction::Reset, BUDGET)
        .await;
    assert!(
        matches!(result, Err(BmcError::Declined { .. })),
        "{result:?}"
    );
}

/// Some BMCs return 403 for a Redfish session that has ended.
#[tokio::test]
async fn a_session_that_has_done_nothing_in_this_call_is_renewed_after_403() {
    let handler = FakeBmc::new().handler();
    let has_ended = Arc::new(AtomicBool::new(false));
    let ended = Arc::clone(&has_ended);
    let server = Server::plain(move |seen| {
        let is_old = seen.header("x-auth-token") == Some("token1");
        if is_old && ended.load(Ordering::SeqCst) {
            return http_response(403, &[], "");
        }
        handler(seen)
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    has_ended.store(true, Ordering::SeqCst);
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
async fn wrong_credentials_cost_as_few_tries_as_possible() {
    for (auth, tries) in [("session", 1), ("basic", 1), ("auto", 2)] {
        let bmc = FakeBmc::new();
        bmc.state().password = "changed".to_owned();
        let server = Server::plain(bmc.handler()).await;
        let target = target(
            &server.origin,
            json!({"redfish_auth_type": auth, "redfish_system_id": "/redfish/v1/Systems/1"}),
        );
        let error = client()
            .power_state(&target, BUDGET)
            .await
            .expect_err("refused");
        assert!(matches!(error, BmcError::Refused { .. }), "{auth}: {error}");
        assert!(!error.to_string().contains(PASSWORD));
        let seen = server.take_requests();
        let with_credentials = seen
            .iter()
            .filter(|seen| seen.method == "POST" || seen.header("authorization").is_some())
            .count();
        assert_eq!(with_credentials, tries, "{auth}: {seen:?}");
    }
}

#[tokio::test]
async fn auto_costs_one_failed_login_once_it_knows_the_bmc() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let wrong = target(&server.origin, json!({"redfish_password": "wrong"}));
    let failed_logins = async |client: &RedfishClient| {
        server.take_requests();
        let error = client.power_state(&wrong, BUDGET).await;
        assert!(matches!(error, Err(BmcError::Refused { .. })), "{error:?}");
        let seen = server.take_requests().into_iter();
        seen.filter(|seen| seen.method == "POST" || seen.header("authorization").is_some())
            .count()
    };
    let (knows, right) = (client(), target(&server.origin, json!({})));
    assert!(knows.power_state(&right, BUDGET).await.is_ok());
    knows.forget(&right).await;
    assert_eq!(
        failed_logins(&knows).await,
        1,
        "after a change of the password"
    );
    let new = client();
    assert_eq!(failed_logins(&new).await, 2);
    assert_eq!(failed_logins(&new).await, 1, "the second attempt");
}

#[tokio::test]
async fn auto_settles_on_basic_where_there_are_no_sessions() {
    let bmc = FakeBmc::new();
    bmc.state().offers_sessions = false;
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    server.take_lines();
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    assert_eq!(server.take_lines(), ["GET /redfish/v1/Systems/1"]);
}

#[tokio::test]
async fn session_only_says_what_to_change_where_there_are_no_sessions() {
    let bmc = FakeBmc::new();
    bmc.state().offers_sessions = false;
    let server = Server::plain(bmc.handler()).await;
    let target = target(&server.origin, json!({"redfish_auth_type": "session"}));
    let error = client()
        .power_state(&target, BUDGET)
        .await
        .expect_err("no sessions");
    assert!(
        error.to_string().contains("set redfish_auth_type to basic"),
        "{error}"
    );
}

#[tokio::test]
async fn once_a_session_has_worked_a_refused_password_costs_one_login() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    {
        let mut state = bmc.state();
        state.sessions.clear();
        state.password = "changed".to_owned();
    }
    server.take_lines();
    let error = client
        .power_state(&target, BUDGET)
        .await
        .expect_err("refused");
    assert!(matches!(error, BmcError::Refused { .. }), "{error}");
    let seen = server.take_requests();
    assert!(
        seen.iter()
            .all(|seen| seen.header("authorization").is_none()),
        "{seen:?}"
    );
}

#[tokio::test]
async fn a_bmc_out_of_sessions_is_busy_or_read_with_basic_this_once() {
    let bmc = FakeBmc::new();
    bmc.state().sessions_max = 0;
    let server = Server::plain(bmc.handler()).await;
    let strict = target(&server.origin, json!({"redfish_auth_type": "session"}));
    let error = client()
        .power_state(&strict, BUDGET)
        .await
        .expect_err("full");
    assert!(matches!(error, BmcError::Busy { .. }), "{error}");
    assert!(error.to_string().contains("RAC0218"), "{error}");

    let (client, auto) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&auto, BUDGET).await.is_ok());
    bmc.state().sessions_max = 8;
    assert!(client.power_state(&auto, BUDGET).await.is_ok());
    assert_eq!(bmc.state().sessions_made, 1, "a free session is taken up");
}

#[tokio::test]
async fn patience_that_a_bmc_asks_for_is_passed_on() {
    for (status, at) in [
        (503, "/redfish/v1/Systems/1"),
        (429, "/redfish/v1/Systems/1"),
        (503, "/redfish/v1/SessionService/Sessions"),
        (503, "/redfish/v1/"),
    ] {
        let bmc = FakeBmc::new();
        let handler = bmc.handler();
        let server = Server::plain(move |seen| {
            if seen.path == at {
                http_response(status, &[("Retry-After", "7")], "")
            } else {
                handler(seen)
            }
        })
        .await;
        let target = target(&server.origin, json!({}));
        let error = client()
            .power_state(&target, BUDGET)
            .await
            .expect_err("busy");
        assert!(
            matches!(error, BmcError::Busy { retry_after: Some(after), .. } if after == Duration::from_secs(7)),
            "{at}: {error}"
        );
    }
}

#[tokio::test]
async fn logs_in_even_where_the_root_is_closed() {
    let bmc = FakeBmc::new();
    bmc.state().root_is_open = false;
    let server = Server::plain(bmc.handler()).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    assert_eq!(bmc.state().sessions_made, 1);
}

#[tokio::test]
async fn forgetting_a_bmc_ends_its_session_and_close_ends_all() {
    let (first, second) = (FakeBmc::new(), FakeBmc::new());
    let servers = [
        Server::plain(first.handler()).await,
        Server::plain(second.handler()).await,
    ];
    let client = client();
    let targets: Vec<_> = servers
        .iter()
        .map(|server| target(&server.origin, json!({})))
        .collect();
    for target in &targets {
        assert!(client.power_state(target, BUDGET).await.is_ok());
    }
    client.forget(&targets[0]).await;
    assert!(first.state().sessions.is_empty());
    assert_eq!(second.state().sessions.len(), 1);
    assert!(client.power_state(&targets[0], BUDGET).await.is_ok());
    assert_eq!(first.state().sessions_made, 2);
    client.close(BUDGET).await;
    assert!(first.state().sessions.is_empty());
    assert!(second.state().sessions.is_empty());
    let stats = client.stats();
    assert_eq!((stats.connections_open, stats.targets), (0, 0));
    assert_eq!((stats.logins, stats.logouts), (3, 3));
}

#[tokio::test]
async fn new_credentials_are_a_new_start() {
    let bmc = FakeBmc::new();
    bmc.state().password = "changed-by-the-operator".to_owned();
    let server = Server::plain(bmc.handler()).await;
    let client = client();
    let old = target(&server.origin, json!({}));
    let new = target(
        &server.origin,
        json!({"redfish_password": "changed-by-the-operator"}),
    );
    assert!(matches!(
        client.power_state(&old, BUDGET).await,
        Err(BmcError::Refused { .. })
    ));
    assert_eq!(client.power_state(&new, BUDGET).await, Ok(PowerReading::On));
}

#[tokio::test]
async fn a_bmc_without_credentials_is_asked_without_any() {
    let server = Server::plain(|seen| {
        assert!(seen.header("authorization").is_none() && seen.header("x-auth-token").is_none());
        http_response(401, &[], "")
    })
    .await;
    let target = target(&server.origin, json!({"redfish_username": null}));
    let error = client()
        .power_state(&target, BUDGET)
        .await
        .expect_err("refused");
    assert!(
        error.to_string().contains("redfish_username is not set"),
        "{error}"
    );
}

#[tokio::test]
async fn a_command_bound_to_a_session_dies_with_it() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let target = target(&server.origin, json!({}));
    let (late, successor) = (client(), client());
    let read = late.call(&target, &Call::ReadPower, BUDGET).await;
    let Ok(CallResponse::Power(PowerRead {
        session: Some(BmcSession::Redfish(session)),
        ..
    })) = read
    else {
        panic!("no session: {read:?}");
    };
    let act = async |action| {
        let command = BmcCommand::Power(action);
        late.send_in(&target, command, Some(&session)).await
    };
    assert_eq!(act(PowerAction::Off).await, Ok(()));
    let end = Call::EndSession(BmcSession::Redfish(session.clone()));
    let id = session.rsplit('/').next().expect("a path");
    assert!(bmc.state().sessions.contains(id));
    for _ in 0..2 {
        let ended = successor.call(&target, &end, BUDGET).await;
        assert_eq!(ended, Ok(CallResponse::Done), "also when it is gone");
        assert!(!bmc.state().sessions.contains(id));
    }
    for _ in 0..2 {
        let error = act(PowerAction::On)
            .await
            .expect_err("the session has ended");
        assert!(matches!(error, BmcError::SessionOver { .. }), "{error}");
    }
    assert_eq!(bmc.state().resets, ["ForceOff"]);
    // The command above was bound to the ended Redfish session. Reads and unbound commands still
    // work, because the client opens a new session for them.
    assert_eq!(
        late.power_state(&target, BUDGET).await,
        Ok(PowerReading::Off)
    );
    assert!(
        act(PowerAction::On).await.is_err(),
        "not on the new session either"
    );
    assert_eq!(
        late.power_action(&target, PowerAction::On, BUDGET).await,
        Ok(())
    );
}

#[tokio::test]
async fn only_sessions_can_be_ended() {
    let bmc = FakeBmc::new();
    let server = Server::plain(bmc.handler()).await;
    let target = target(&server.origin, json!({}));
    for odd in ["/redfish/v1/Systems/1", "", "https://h", "/Sessions/a b"] {
        let end = Call::EndSession(BmcSession::Redfish(odd.into()));
        let result = client().call(&target, &end, BUDGET).await;
        assert!(
            matches!(result, Err(BmcError::Misconfigured { .. })),
            "{odd}"
        );
    }
    assert!(server.take_lines().is_empty());
}

#[tokio::test]
async fn a_refusal_counts_although_its_body_is_cut_off_endless_or_missing() {
    for (status, rest, closes) in [
        (401, "Content-Length: 99\r\n\r\n{", true),
        (400, "Transfer-Encoding: chunked\r\n\r\nnonsense\r\n", true),
        (403, "Content-Length: 99999999\r\n\r\n", false),
        (401, "Content-Length: 99\r\n\r\n", false),
    ] {
        let bmc = FakeBmc::new();
        let server = Server::plain(move |seen| {
            let bytes = format!("HTTP/1.1 {status} No\r\n{rest}").into_bytes();
            match (&*seen.method, closes) {
                ("POST", true) => Reply::Last(bytes),
                ("POST", false) => Reply::Bytes(bytes),
                _ => bmc.respond(seen),
            }
        })
        .await;
        let target = target(&server.origin, json!({"redfish_auth_type": "session"}));
        let read = client().power_state(&target, BUDGET).await;
        assert!(matches!(read, Err(BmcError::Refused { .. })), "{read:?}");
    }
}

#[tokio::test]
async fn a_session_is_used_although_the_body_of_the_login_is_cut_off() {
    let bmc = FakeBmc::new();
    let server = Server::plain(move |seen| match bmc.respond(seen) {
        Reply::Bytes(bytes) if seen.method == "POST" => {
            let text = String::from_utf8_lossy(&bytes);
            Reply::Last(text.replace("Content-Length: ", "Content-Length: 1").into())
        }
        other => other,
    })
    .await;
    let target = target(&server.origin, json!({"redfish_auth_type": "session"}));
    client().power_state(&target, BUDGET).await.expect("a read");
}

#[tokio::test]
async fn a_delayed_login_is_no_refusal_if_it_follows_one() {
    for (auth, status) in [("session", 400), ("basic", 400), ("auto", 401)] {
        let delayed = move |_: &_| error(status, "iLO.2.25.LoginAttemptDelayed", "wait");
        let (server, client) = (Server::plain(delayed).await, client());
        let read = async |password: &str| {
            let info = json!({"redfish_auth_type": auth, "redfish_password": password});
            client
                .power_state(&target(&server.origin, info), BUDGET)
                .await
        };
        let reads = [read("new").await, read("previous").await];
        assert!(
            matches!(
                reads,
                [
                    Err(BmcError::Refused { .. }),
                    Err(BmcError::Busy {
                        retry_after: Some(_),
                        ..
                    })
                ]
            ),
            "{auth}: {reads:?}"
        );
    }
}

#[tokio::test]
async fn the_retry_of_a_password_that_was_refused_in_both_ways_is_one_login() {
    let server = Server::plain(FakeBmc::new().handler()).await;
    let info = json!({"redfish_password": "wrong"});
    let (client, target) = (client(), target(&server.origin, info));
    for logins in [2, 1] {
        client
            .power_state(&target, BUDGET)
            .await
            .expect_err("refused");
        client.forget(&target).await;
        let mut seen = server.take_requests();
        seen.retain(|one| one.method == "POST" || one.header("authorization").is_some());
        assert_eq!(seen.len(), logins);
    }
}

fn read_only_client() -> ReadOnly {
    let ipmi = Arc::new(crate::ipmi_sim::client());
    ReadOnly::new(BmcClient::new(RedfishConfig::default(), ipmi))
}

#[tokio::test]
async fn a_read_only_client_sends_a_wrong_password_once() {
    for (offers_sessions, root_is_open) in [(true, true), (false, true), (true, false)] {
        let bmc = FakeBmc::new();
        bmc.state().offers_sessions = offers_sessions;
        bmc.state().root_is_open = root_is_open;
        let server = Server::plain(bmc.handler()).await;
        let [wrong, right] = ["wrong", PASSWORD].map(|password| {
            let info = json!({"redfish_password": password});
            BmcTarget::Redfish(target(&server.origin, info))
        });
        let gate = read_only_client();
        let read = gate.call(&wrong, &Call::ReadPower, BUDGET).await;
        assert!(matches!(read, Err(BmcError::Refused { .. })), "{read:?}");
        let mut seen = server.take_requests();
        seen.retain(|one| one.method == "POST" || one.header("authorization").is_some());
        assert_eq!(seen.len(), 1, "{seen:?}");

        let gate = read_only_client();
        let read = gate.call(&right, &Call::ReadPower, BUDGET).await;
        assert!(read.is_ok(), "{read:?}");
    }
}

/// Returns a server that responds with 401 for one resource, and the call that reads it.
async fn denying_a_resource(bmc: &FakeBmc) -> (Server, Call) {
    const PATH: &str = "/redfish/v1/Managers/BMC";
    let handler = bmc.handler();
    let server = Server::plain(move |seen| match seen.path.as_str() {
        PATH => http_response(401, &[], ""),
        _ => handler(seen),
    });
    (server.await, Call::ReadResource(PATH.into()))
}

#[tokio::test]
async fn a_401_for_a_resource_is_no_refused_login_and_does_not_fill_the_session_table() {
    let bmc = FakeBmc::new();
    let (server, denied) = denying_a_resource(&bmc).await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    for _ in 0..3 {
        assert!(client.power_state(&target, BUDGET).await.is_ok());
        let error = client.call_once(&target, denied.clone()).await.err();
        assert!(matches!(error, Some(BmcError::Garbled { .. })), "{error:?}");
    }
    assert_eq!(bmc.state().sessions.len(), 1);
}

#[tokio::test]
async fn with_basic_authentication_a_401_is_a_refused_login_only_if_the_system_gives_it_too() {
    let bmc = FakeBmc::new();
    let (server, denied) = denying_a_resource(&bmc).await;
    let basic = json!({"redfish_auth_type": "basic"});
    let (client, target) = (client(), target(&server.origin, basic));
    assert!(client.power_state(&target, BUDGET).await.is_ok());
    let error = client.call_once(&target, denied.clone()).await.err();
    assert!(matches!(error, Some(BmcError::Garbled { .. })), "{error:?}");
    bmc.state().password = "another".into();
    let error = client.call_once(&target, denied).await.err();
    assert!(matches!(error, Some(BmcError::Refused { .. })), "{error:?}");
}

/// Returns a BMC with four systems, and their targets.
async fn chassis(bmc: &FakeBmc) -> (Server, [Arc<RedfishTarget>; 4]) {
    let handler = bmc.handler();
    let server = Server::plain(move |seen| {
        let mut seen = seen.clone();
        if seen.path.starts_with("/redfish/v1/Systems/") {
            seen.path = "/redfish/v1/Systems/1".into();
        }
        handler(&seen)
    })
    .await;
    let system = |id| json!({"redfish_system_id": format!("/redfish/v1/Systems/{id}")});
    let targets = [1, 2, 3, 4].map(|id| target(&server.origin, system(id)));
    (server, targets)
}

#[tokio::test]
async fn the_systems_of_a_bmc_share_a_session_until_the_last_one_is_forgotten() {
    let (bmc, client) = (FakeBmc::new(), client());
    let (_server, targets) = chassis(&bmc).await;
    for logins in [1, 2] {
        bmc.state().sessions.clear();
        for target in &targets {
            assert!(client.power_state(target, BUDGET).await.is_ok());
        }
        assert_eq!(bmc.state().sessions_made, logins);
    }
    for (left, target) in (0..4).rev().zip(&targets) {
        client.forget(target).await;
        assert_eq!(bmc.state().sessions.len(), left.min(1));
    }
}

#[tokio::test]
async fn the_session_of_another_system_proves_no_password() {
    let (bmc, client) = (FakeBmc::new(), client());
    let (_server, [first, second, third, _]) = chassis(&bmc).await;
    assert!(client.power_state(&first, BUDGET).await.is_ok());
    let mut wrong = RedfishTarget::clone(&second);
    wrong.password = baton_model::secret::Secret::new("wrong".into());
    let error = client.power_state(&Arc::new(wrong), BUDGET).await.err();
    assert!(matches!(error, Some(BmcError::Refused { .. })), "{error:?}");
    bmc.state().password = "another".into();
    let error = client.call_once(&third, Call::LogIn).await.err();
    assert!(matches!(error, Some(BmcError::Refused { .. })), "{error:?}");
}

#[tokio::test]
async fn a_read_only_client_logs_in_once_for_all_systems_of_a_bmc() {
    let (bmc, client) = (FakeBmc::new(), read_only_client());
    let (_server, targets) = chassis(&bmc).await;
    for target in targets.iter().cycle().take(8) {
        let target = BmcTarget::Redfish(Arc::clone(target));
        assert!(client.call(&target, &Call::ReadPower, BUDGET).await.is_ok());
    }
    client.close(BUDGET).await;
    let state = bmc.state();
    assert_eq!((state.sessions_made, state.sessions.len()), (1, 0));
}

#[tokio::test]
async fn a_missing_system_is_a_passing_fault_of_a_bmc_that_has_had_it() {
    for info in [
        json!({}),
        json!({"redfish_system_id": "/redfish/v1/Systems/1"}),
    ] {
        let bmc = FakeBmc::new();
        let server = Server::plain(bmc.handler()).await;
        let (client, target) = (client(), target(&server.origin, info));
        let path = bmc.state().system_path;
        for expected in [ErrorClass::NeedsOperator, ErrorClass::Transient] {
            bmc.state().system_path = "/none";
            let error = client.power_state(&target, BUDGET).await.err();
            assert_eq!(
                error.as_ref().map(BmcError::class),
                Some(expected),
                "{error:?}"
            );
            bmc.state().system_path = path;
            assert!(client.power_state(&target, BUDGET).await.is_ok());
        }
    }
}

#[tokio::test]
async fn a_read_only_client_has_one_session_after_a_401_for_a_resource() {
    let bmc = FakeBmc::new();
    let (server, denied) = denying_a_resource(&bmc).await;
    let target = BmcTarget::Redfish(target(&server.origin, json!({})));
    let gate = read_only_client();
    for call in [&denied, &Call::ReadPower, &denied, &Call::ReadPower] {
        gate.call(&target, call, BUDGET).await.expect("no refusal");
    }
    assert_eq!(bmc.state().sessions_made, 1);
    bmc.state().sessions.clear();
    assert!(gate.call(&target, &Call::ReadPower, BUDGET).await.is_ok());
    assert_eq!(bmc.state().sessions.len(), 1);
    gate.close(BUDGET).await;
    assert!(bmc.state().sessions.is_empty());
}

#[tokio::test]
async fn a_read_only_client_remembers_a_refusal_that_a_read_ignores() {
    for id in ["Base.1.8.NoValidSession", "Base.1.8.PasswordChangeRequired"] {
        let (bmc, is_locked) = (FakeBmc::new(), AtomicBool::new(false));
        let system = json!({"Links": {"Chassis": [{"@odata.id": "/redfish/v1/Chassis/1"}]}});
        let server = Server::plain(move |seen| {
            // Only the optional read of the network cards asks for the chassis.
            is_locked.fetch_or(seen.path.contains("/Chassis/"), Ordering::Relaxed);
            match (is_locked.load(Ordering::Relaxed), seen.line().as_str()) {
                (true, "POST /redfish/v1/SessionService/Sessions") => error(401, id, "no"),
                (true, _) => http_response(401, &[], ""),
                (false, "GET /redfish/v1/Systems/1") => super::fake::json_response(&system),
                (false, _) => bmc.respond(seen),
            }
        })
        .await;
        let target = BmcTarget::Redfish(target(&server.origin, json!({})));
        let gate = read_only_client();
        drop(gate.call(&target, &Call::ReadFirmware, BUDGET).await);
        assert!(gate.call(&target, &Call::ReadPower, BUDGET).await.is_err());
        let mut seen = server.take_requests();
        seen.retain(|one| one.method == "POST" || one.header("authorization").is_some());
        assert_eq!(seen.len(), 2, "one accepted and one refused: {seen:?}");
    }
}

#[tokio::test]
async fn a_read_only_client_deletes_no_location_that_is_not_a_session() {
    let bmc = FakeBmc::new();
    let server = Server::plain(move |seen| match bmc.respond(seen) {
        Reply::Bytes(bytes) if seen.method == "POST" => {
            let text = String::from_utf8_lossy(&bytes);
            Reply::Bytes(text.replace("/Sessions/", "/Accounts/").into())
        }
        other => other,
    })
    .await;
    let target = BmcTarget::Redfish(target(&server.origin, json!({})));
    let gate = read_only_client();
    for _ in 0..3 {
        gate.forget(&target).await;
        assert!(gate.call(&target, &Call::ReadPower, BUDGET).await.is_ok());
    }
    gate.close(BUDGET).await;
    let seen = server.take_requests();
    assert!(seen.iter().all(|one| one.method != "DELETE"), "{seen:?}");
    let logins = seen.iter().filter(|one| one.method == "POST");
    assert_eq!(
        logins.count(),
        1,
        "the session that stays open is used again"
    );
}
