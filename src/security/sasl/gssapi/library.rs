//! The acceptor of the system's Kerberos library.

#![expect(unsafe_code, reason = "one call that `libgssapi` does not bind")]

use std::ffi::{CString, c_char};
use std::fmt;

use libgssapi::context::{CtxFlags, SecurityContext as _, ServerCtx};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL, OidSet};
use parking_lot::Mutex;

use super::exchange::{Accepted, Acceptor, SecurityContext, ServiceName};

unsafe extern "C" {
    /// Sets the keytab of the credentials that the process acquires from now on. `libgssapi` has no
    /// binding for it.
    fn krb5_gss_register_acceptor_identity(keytab: *const c_char) -> u32;
}

/// Held from selecting a keytab until a credential refers to it.
static KEYTAB_SELECTION: Mutex<()> = Mutex::new(());

/// Blocks. The library reads the keytab again for each login, so new keys need no restart.
pub(super) fn open(keytab: &str, name: &ServiceName) -> Result<Box<dyn Acceptor>, String> {
    let keytab = CString::new(format!("FILE:{keytab}")).map_err(|error| error.to_string())?;
    let name = match name {
        ServiceName::Principal(name) => Name::new(name.as_bytes(), Some(GSS_NT_KRB5_PRINCIPAL)),
        ServiceName::Service(name) => Name::new(name.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)),
    };
    // Without this, a client could negotiate any other mechanism that is installed.
    let mechanisms = OidSet::singleton(GSS_MECH_KRB5).map_err(text)?;
    let _selection = KEYTAB_SELECTION.lock();
    // SAFETY: the string ends with NUL and outlives the call, which copies it.
    if unsafe { krb5_gss_register_acceptor_identity(keytab.as_ptr()) } != 0 {
        return Err("the Kerberos library cannot be initialized".to_owned());
    }
    let credential =
        Cred::acquire(Some(&name.map_err(text)?), None, CredUsage::Accept, Some(&mechanisms));
    Ok(Box::new(Keytab(credential.map_err(text)?)))
}

struct Keytab(Cred);

impl Acceptor for Keytab {
    /// The library completes a name without a realm with the default one.
    fn default_realm(&self) -> Option<String> {
        let name = Name::new(b"name", Some(GSS_NT_KRB5_PRINCIPAL)).ok()?;
        let name = display(&name.canonicalize(Some(GSS_MECH_KRB5)).ok()?).ok()?;
        name.strip_prefix("name@").filter(|realm| !realm.is_empty()).map(str::to_owned)
    }

    fn new_context(&self) -> Box<dyn SecurityContext> {
        Box::new(Context(Mutex::new(ServerCtx::new(Some(self.0.clone())))))
    }
}

/// The lock is never taken. It only makes the context `Sync`.
struct Context(Mutex<ServerCtx>);

impl SecurityContext for Context {
    fn accept(&mut self, token: &[u8]) -> Result<Accepted, String> {
        let context = self.0.get_mut();
        let token = context.step(token, None).map_err(text)?;
        let token = token.map(|token| token.to_vec()).unwrap_or_default();
        if !context.is_complete() {
            return Ok(Accepted { token, client: None });
        }
        if context.flags().map_err(text)?.contains(CtxFlags::GSS_C_ANON_FLAG) {
            return Err("the ticket is anonymous".to_owned());
        }
        Ok(Accepted { token, client: Some(display(&context.source_name().map_err(text)?)?) })
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok(self.0.get_mut().wrap(false, message).map_err(text)?.to_vec())
    }

    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        Ok(self.0.get_mut().unwrap(token).map_err(text)?.to_vec())
    }
}

fn display(name: &Name) -> Result<String, String> {
    let bytes = name.display_name().map_err(text)?.to_vec();
    String::from_utf8(bytes).map_err(|_| "the principal is not UTF-8".to_owned())
}

/// Must run on the thread of the failed call, where the library keeps the details.
fn text(error: Error) -> String {
    error.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

impl fmt::Debug for Keytab {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keytab").finish_non_exhaustive()
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").finish_non_exhaustive()
    }
}
