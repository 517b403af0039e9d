//! Released names of methods that were renamed, and the conversion of the errors that
//! [`StartError`] lacks.

use highwater_storage::OpenDirectoryError;

use crate::{Preflight, ServiceRefusal, StartError};

impl Preflight {
    #[doc(hidden)]
    pub fn is_metadata_alone(&self) -> bool {
        self.has_dedicated_metadata_dir()
    }

    #[doc(hidden)]
    pub fn has_metadata_where_no_logs_are(&self) -> bool {
        self.had_dedicated_metadata_dir()
    }
}

/// A service counts as a directory, with its address as the path.
impl From<ServiceRefusal> for StartError {
    fn from(refusal: ServiceRefusal) -> Self {
        Self::Directory(match refusal {
            ServiceRefusal::Store { url, source } => {
                OpenDirectoryError::Io { path: url.to_string().into(), source }
            }
            ServiceRefusal::Mirror { path, reason } => {
                OpenDirectoryError::CannotServe { path, reason }
            }
            ServiceRefusal::Cluster { subject, reason } => {
                OpenDirectoryError::CannotServe { path: subject.into(), reason }
            }
        })
    }
}
