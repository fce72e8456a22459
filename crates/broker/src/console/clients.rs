//! The clients of all brokers.

use stream_console::{ClientList, Clients, Missing};

use super::Pages;
use crate::monitoring::reports::Query;
use crate::monitoring::reports::gather::gather;

impl Clients for Pages {
    fn clients(&self, instance: Option<&str>) -> (Vec<ClientList>, Vec<Missing>) {
        let gathered =
            gather(self, &Query { clients: true, client_instance: instance.map(str::to_owned), ..Query::default() });
        let missing = gathered.missing_brokers("The clients");
        (gathered.reports.into_values().map(|report| report.clients).collect(), missing)
    }
}
