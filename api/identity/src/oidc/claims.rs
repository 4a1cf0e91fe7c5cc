//! Reads an account from the claims of a person.

use serde_json::{Map, Value};

use super::OidcSettings;
use crate::account::is_login;
use crate::{Account, IdentityError, ProviderEntry};

/// A person whom the provider has identified, and whom the settings admit.
#[derive(Debug)]
pub struct Person<'a> {
    /// The claim `sub`.
    pub subject: String,
    claims: Map<String, Value>,
    settings: &'a OidcSettings,
}

impl<'a> Person<'a> {
    pub(super) fn new(
        subject: String,
        mut claims: Map<String, Value>,
        settings: &'a OidcSettings,
    ) -> Result<Self, IdentityError> {
        if settings.trust_email {
            claims.insert("email_verified".into(), true.into());
        }
        let person = Person {
            subject,
            claims,
            settings,
        };
        for (name, allowed) in &settings.require {
            if !person
                .values(name)
                .iter()
                .any(|value| allowed.contains(value))
            {
                if !person.values(&format!("_claim_names.{name}")).is_empty() {
                    return Err(invalid(
                        name,
                        "has too many values for a token: use `roles`",
                    ));
                }
                return Err(invalid(
                    name,
                    "has none of the values that this cluster requires",
                ));
            }
        }
        Ok(person)
    }

    /// The name of their account.
    ///
    /// # Errors
    /// [`IdentityError::InvalidEntry`] if the claim is missing or no login.
    pub fn login(&self) -> Result<String, IdentityError> {
        let name = &self.settings.claims.login;
        if name == "email" && self.values("email_verified") != ["true"] {
            return Err(invalid(name, "is not verified: see `trust_email`"));
        }
        let suffix = &self.settings.login_suffix;
        let mut claim = self.single(name)?;
        if !suffix.is_empty() {
            // Providers ignore the case of names that look like mail addresses.
            claim.make_ascii_lowercase();
        }
        let mut suffixes = [suffix]
            .into_iter()
            .chain(&self.settings.other_login_suffixes);
        match suffixes.find_map(|suffix| claim.strip_suffix(&suffix.to_ascii_lowercase())) {
            Some(login) if is_login(login) => Ok(login.into()),
            Some(_) => Err(invalid(
                name,
                "is not a valid user name: see `login_suffix`",
            )),
            None => Err(invalid(name, &format!("does not end in {suffix}"))),
        }
    }

    /// Their account, with this name.
    ///
    /// # Errors
    /// [`IdentityError::InvalidEntry`] if an id is missing or not allowed.
    pub fn account(&self, login: &str) -> Result<Account, IdentityError> {
        let names = &self.settings.claims;
        let id = |name, text: &str| {
            text.parse::<u32>()
                .map_err(|_| invalid(name, "is not a numeric id"))
        };
        let entry = ProviderEntry {
            login: login.into(),
            uid: id(&names.uid, &self.single(&names.uid)?)?,
            gid: id(&names.gid, &self.single(&names.gid)?)?,
            groups: self
                .values(&names.groups)
                .iter()
                .map(|text| id(&names.groups, text))
                .collect::<Result<_, _>>()?,
            home: self.single(&names.home).ok(),
            mail: self
                .single(&names.mail)
                .ok()
                .filter(|_| self.values("email_verified") != ["false"]),
            group_names: Vec::new(),
        };
        Account::new(login, entry, &self.settings.ids)
    }

    /// True if the provider has verified that this mail address is theirs.
    pub fn has_verified_mail(&self, address: &str) -> bool {
        // `email_verified` says nothing about other claims, whatever `claims.mail` names.
        let is_same = |own: String| !own.is_empty() && own.eq_ignore_ascii_case(address);
        self.values("email_verified") == ["true"] && self.single("email").is_ok_and(is_same)
    }

    fn single(&self, name: &str) -> Result<String, IdentityError> {
        match <[String; 1]>::try_from(self.values(name)) {
            Ok([value]) => Ok(value),
            Err(values) if values.is_empty() => Err(invalid(name, "is missing")),
            Err(_) => Err(invalid(name, "has several values")),
        }
    }

    /// Providers send numbers as text or as numbers, and single values alone or in a list.
    fn values(&self, name: &str) -> Vec<String> {
        let nested = || {
            let (first, path) = name.split_once('.')?;
            path.split('.')
                .try_fold(self.claims.get(first)?, |value, key| value.get(key))
        };
        let items = match self.claims.get(name).or_else(nested) {
            None | Some(Value::Null) => &[],
            Some(Value::Array(items)) => &items[..],
            Some(value) => std::slice::from_ref(value),
        };
        items
            .iter()
            .map(|item| item.as_str().map_or_else(|| item.to_string(), String::from))
            .collect()
    }
}

fn invalid(claim: &str, predicate: &str) -> IdentityError {
    IdentityError::invalid_entry(format!("the claim `{claim}` {predicate}"))
}
