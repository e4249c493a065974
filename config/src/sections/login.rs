//! [`Login`]: how baton logs in at Keystone to use another OpenStack service, and where that
//! service is. The options have the same names as in the keystoneauth library, and are the same for
//! each service.

use baton_model::secret::Secret;
use std::path::PathBuf;
use std::time::Duration;

/// Declares the configuration section of an OpenStack service: the section's own options, followed
/// by the common options for logging in at Keystone.
macro_rules! login_section {
    (
        $(#[doc = $about:literal])+
        pub struct $Section:ident in $name:literal;
        fixed because $reason:literal;
        service $type:literal;
        $($own:tt)*
    ) => {
        $crate::sections::login::login_section! {
            @fields
            $(#[doc = $about])+
            pub struct $Section in $name;
            fixed because $reason;
            { $($own)* }
            /// URL of Keystone.
            auth_url: Option<String> = Nothing;
            /// User name.
            username: Option<String> = Nothing;
            /// Password.
            password: Option<Secret<String>> = Nothing;
            /// User id, instead of name and domain.
            user_id: Option<String> = Nothing;
            /// Id of the application credential.
            application_credential_id: Option<String> = Nothing;
            /// Name of the application credential. The user must be set too.
            application_credential_name: Option<String> = Nothing;
            /// Secret of the application credential.
            application_credential_secret: Option<Secret<String>> = Nothing;
            /// Token for `v3token`, with which baton requests further tokens.
            token: Option<Secret<String>> = Nothing;
            /// Project id, instead of name and domain.
            project_id: Option<String> = Nothing;
            /// Project name.
            project_name: Option<String> = Nothing;
            /// Domain name of the user.
            user_domain_name: Option<String> = Nothing;
            /// Domain id of the user.
            user_domain_id: Option<String> = Nothing;
            /// Domain name of the project.
            project_domain_name: Option<String> = Nothing;
            /// Domain id of the project.
            project_domain_id: Option<String> = Nothing;
            /// Domain name for the user and the project, if `user_domain_*` or `project_domain_*`
            /// is not set.
            default_domain_name: Option<String> = Nothing;
            /// Domain id for the user and the project, if `user_domain_*` or `project_domain_*` is
            /// not set.
            default_domain_id: Option<String> = Nothing;
            /// Domain name, for a token that is scoped to a domain instead of a project.
            domain_name: Option<String> = Nothing;
            /// Domain id, for a token that is scoped to a domain instead of a project.
            domain_id: Option<String> = Nothing;
            /// `all`, for a token that is scoped to the system instead of a project.
            system_scope: Option<String> = Nothing;
            /// Trust id, for a token that is scoped to a trust.
            trust_id: Option<String> = Nothing;
            /// Service type in the Keystone catalog.
            service_type: String = $type;
            /// Service name in the Keystone catalog.
            service_name: Option<String> = Nothing;
            /// Region in the Keystone catalog.
            region_name: Option<String> = Nothing;
            /// Interfaces in the Keystone catalog, the preferred one first.
            valid_interfaces: Vec<String> = ["internal", "public"];
            /// URL of the service, instead of the one in the Keystone catalog.
            endpoint_override: Option<String> = Nothing;
            /// CA certificates, PEM.
            cafile: Option<PathBuf> = Nothing;
            /// Client certificate, PEM.
            certfile: Option<PathBuf> = Nothing;
            /// Private key of the client certificate, PEM.
            keyfile: Option<PathBuf> = Nothing;
            /// Do not verify the certificate of the service.
            insecure: bool = false;
            /// Timeout of one request. In Ironic the default is no timeout.
            timeout: Seconds = 30, range(1, 600);
        }
    };
    (
        @fields
        $(#[doc = $about:literal])+
        pub struct $Section:ident in $name:literal;
        fixed because $reason:literal;
        { $($own:tt)* }
        $(
            $(#[doc = $doc:literal])+
            $key:ident: $kind:ty = $default:expr $(, $rule:ident $(($($argument:expr),*))?)*;
        )+
    ) => {
        $crate::option::section::section! {
            $(#[doc = $about])+
            pub struct $Section in $name;
            fixed because $reason;
            $($own)*
            $(
                $(#[doc = $doc])+
                $key: $kind = $default $(, $rule $(($($argument),*))?)*;
            )+
        }

        impl $Section {
            /// The login that the options describe.
            #[must_use]
            pub fn login(&self) -> $crate::sections::Login {
                $crate::sections::Login {
                    section: $name,
                    auth_type: self.auth_type.clone(),
                    $($key: self.$key.clone(),)+
                }
            }
        }
    };
}
pub(super) use login_section;

/// A login at Keystone, and the service that it is for. Each field is the option of that name.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(
    missing_docs,
    reason = "each field is the option of that name, which has a description"
)]
pub struct Login {
    /// The section that the options are in, for messages.
    pub section: &'static str,
    pub auth_type: Option<String>,
    pub auth_url: Option<String>,
    pub username: Option<String>,
    pub password: Option<Secret<String>>,
    pub user_id: Option<String>,
    pub application_credential_id: Option<String>,
    pub application_credential_name: Option<String>,
    pub application_credential_secret: Option<Secret<String>>,
    pub token: Option<Secret<String>>,
    pub project_id: Option<String>,
    pub project_name: Option<String>,
    pub user_domain_name: Option<String>,
    pub user_domain_id: Option<String>,
    pub project_domain_name: Option<String>,
    pub project_domain_id: Option<String>,
    pub default_domain_name: Option<String>,
    pub default_domain_id: Option<String>,
    pub domain_name: Option<String>,
    pub domain_id: Option<String>,
    pub system_scope: Option<String>,
    pub trust_id: Option<String>,
    pub service_type: String,
    pub service_name: Option<String>,
    pub region_name: Option<String>,
    pub valid_interfaces: Vec<String>,
    pub endpoint_override: Option<String>,
    pub cafile: Option<PathBuf>,
    pub certfile: Option<PathBuf>,
    pub keyfile: Option<PathBuf>,
    pub insecure: bool,
    pub timeout: Duration,
}

impl Login {
    /// Whether the section configures its own authentication, by setting `auth_type` or `auth_url`.
    /// This includes `auth_type = "none"`, which says that the service needs no login.
    #[must_use]
    pub const fn is_set(&self) -> bool {
        self.auth_type.is_some() || self.auth_url.is_some()
    }
}
