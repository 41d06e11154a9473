//! Asks a registry's token service for a token.
//!
//! Mirrors Docker's "Token Authentication Specification", and its OAuth2 variant for identity tokens.

use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, StatusCode, Url};
use serde::Deserialize;

use super::auth::RegistryAuth;
use super::http::{self, Answer, NOTE_BYTES_MAX, PATIENCE, Problem};

/// Token services know Docker's clients by this name.
const CLIENT_ID: &str = "docker";

/// What a token is asked for.
pub(super) struct TokenRequest<'a> {
    /// The token service.
    pub(super) realm: Url,
    /// The registry's name there.
    pub(super) service: Option<&'a str>,
    /// What the token must allow (`repository:NAME:pull`). A login has none, and asks for an identity token.
    pub(super) scopes: &'a [String],
    pub(super) auth: &'a RegistryAuth,
}

/// What the token service issued.
pub(super) struct Tokens {
    /// For the registry.
    pub(super) access: String,
    /// For the client, to keep instead of the password.
    pub(super) identity: Option<String>,
}

#[derive(Deserialize, Default)]
struct Issued {
    token: Option<String>,
    access_token: Option<String>,
    refresh_token: Option<String>,
}

impl TokenRequest<'_> {
    pub(super) async fn send(self, client: &Client) -> Answer<Tokens> {
        let request = match self.auth {
            RegistryAuth::Identity(token) => {
                let kind = "application/x-www-form-urlencoded";
                let form = self.form(token);
                client.post(self.realm).header(CONTENT_TYPE, kind).body(form)
            }
            RegistryAuth::Basic(name, password) => {
                client.get(self.url(Some(name))).basic_auth(name, Some(password))
            }
            RegistryAuth::Anonymous | RegistryAuth::Bearer(_) => client.get(self.url(None)),
        };

        let response = http::send(client, request.build()?, PATIENCE).await?;
        let status = response.status();
        if status.is_server_error() || status.is_redirection() {
            return Err(Problem::Status(status));
        }
        let body = http::read(response, NOTE_BYTES_MAX).await?;
        if status != StatusCode::OK {
            let text = String::from_utf8_lossy(&body).into_owned();
            // OAuth2 answers 400 to an identity token that has expired.
            let is_about_login =
                matches!(status, StatusCode::UNAUTHORIZED | StatusCode::BAD_REQUEST);
            return Err(if is_about_login {
                Problem::Token(text)
            } else {
                Problem::TokenRefused(status, text)
            });
        }

        let issued: Issued = serde_json::from_slice(&body).unwrap_or_default();
        let access = [issued.token, issued.access_token];
        let access = access.into_iter().flatten().find(|token| !token.is_empty());
        let access = access.ok_or(Problem::Token("the token service sent no token".to_owned()))?;
        Ok(Tokens { access, identity: issued.refresh_token })
    }

    fn url(&self, account: Option<&String>) -> Url {
        let mut url = self.realm.clone();
        let login = [("offline_token", "true"), ("client_id", CLIENT_ID)];
        url.query_pairs_mut()
            .extend_pairs(self.service.map(|service| ("service", service)))
            .extend_pairs(self.scopes.iter().map(|scope| ("scope", scope)))
            .extend_pairs(account.map(|account| ("account", account)))
            .extend_pairs(login.into_iter().filter(|_| self.scopes.is_empty()));
        url
    }

    /// The form that asks for an access token in exchange for an identity token, which OAuth2 calls a refresh token.
    fn form(&self, token: &str) -> String {
        // Forms use the encoding of URL queries.
        let mut form = self.realm.clone();
        form.query_pairs_mut()
            .clear()
            .append_pair("grant_type", "refresh_token")
            .append_pair("refresh_token", token)
            .append_pair("client_id", CLIENT_ID)
            .append_pair("service", self.service.unwrap_or_default())
            .append_pair("scope", &self.scopes.join(" "));
        form.query().unwrap_or_default().to_owned()
    }
}
