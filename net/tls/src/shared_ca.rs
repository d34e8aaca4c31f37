//! Tells members from applications if the client port and the peer port trust one CA.

use crate::{Settings, Subject, certificates};

impl Settings {
    /// Keeps the applications of the client port, which has the settings `clients`, off this peer port.
    ///
    /// If both ports trust one CA and no names are allowed, only a certificate's hosts tell a member from an application, as
    /// under kubeadm. That works only if members have hosts, which this member's own certificate shows.
    pub fn exclude_clients_of(&mut self, clients: &Settings) {
        // The acceptors report a file that cannot be read.
        let [own, theirs] = [&self.ca_file, &clients.ca_file].map(|path| {
            path.as_deref().and_then(|path| certificates::authorities(Some(path)).ok()).unwrap_or_default()
        });
        let dialling = self.client_certificate.as_ref().or(self.certificate.as_ref());

        self.requires_host = own.iter().any(|root| theirs.iter().any(|other| other.key == root.key))
            && self.allowed_names.is_empty()
            && self.allowed_hosts.is_empty()
            && dialling
                .and_then(|pair| Subject::of_file(&pair.certificate))
                .is_some_and(|own| own.has_host());
    }
}
