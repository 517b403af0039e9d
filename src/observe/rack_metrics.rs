//! The traffic within and between racks, which a cloud bills differently.

use super::metric::{Counter, write_family};
use super::sink::MetricSink;

/// Counts a fetch only if both its consumer and the broker have a rack.
#[derive(Debug, Default)]
pub struct RackBytes {
    pub same_rack: Counter,
    pub other_rack: Counter,
}

impl RackBytes {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help = "Bytes of batches sent to consumers whose client.rack is this broker's rack.";
        write_family(out, "highwater_fetch_same_rack_bytes_total", help, &self.same_rack);
        let help = "Bytes of batches sent to consumers whose client.rack is another rack.";
        write_family(out, "highwater_fetch_other_rack_bytes_total", help, &self.other_rack);
    }
}
