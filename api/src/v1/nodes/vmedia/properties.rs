//! Generated addresses of media: the place is shown, the login and the query are not.

use super::{MASK, without_credentials};
use proptest::option::of;
use proptest::prelude::*;

proptest! {
    /// BMCs also take shares, which are written without a scheme.
    #[test]
    fn only_the_login_and_the_query_are_masked(
        start in "((https?|nfs|cifs)://|//)?",
        login in of("[A-Z]{1,3}(:[A-Z:@%]{0,4}(/[A-Z])?)?"),
        place in "(h|h:80|\\[::1\\])(/[a-z.]{1,4}){0,2}",
        query in of("[A-Z:/@&=?]{0,8}"),
    ) {
        let address = |login: Option<&str>, query: Option<&str>| {
            let login = login.map(|login| format!("{login}@")).unwrap_or_default();
            let query = query.map(|query| format!("?{query}")).unwrap_or_default();
            format!("{start}{login}{place}{query}")
        };
        let shown = without_credentials(&address(login.as_deref(), query.as_deref()));
        prop_assert_eq!(shown, address(login.map(|_| MASK), query.map(|_| MASK)));
    }
}
