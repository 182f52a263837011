import Monitoring

extension Server {
  /// Adds the RPC server's metrics to a page of Prometheus metrics: the number, bytes and durations
  /// of the calls of each method that was ever called, and the counts of connections.
  public func collect(into page: inout MetricsPage) {
    for method in methodMetrics.snapshot() where method.calls > 0 {
      let labels = [("method", method.method)]
      for (status, calls) in method.statuses.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
        page.counter(
          "sfmedir_rpc_calls_total", "Ended calls.", calls, labels + [("status", "\(status)")])
      }
      page.gauge("sfmedir_rpc_running_calls", "Calls that have not ended.", method.inFlight, labels)
      page.counter(
        "sfmedir_rpc_received_bytes_total", "Bytes of requests.", method.receivedBytes, labels)
      page.counter("sfmedir_rpc_sent_bytes_total", "Bytes of replies.", method.sentBytes, labels)
      page.histogram(
        "sfmedir_rpc_duration_seconds", "Time from the begin of a call to its end.",
        method.durations, labels)
    }
    page.gauge("sfmedir_rpc_connections", "Open connections.", UInt64(connectionCount))
    page.gauge(
      "sfmedir_rpc_unread_bytes", "Received bytes that no handler has read.",
      UInt64(max(0, unreadBytes)))
    for (event, count) in connectionCounters.sorted(by: { $0.key < $1.key }) {
      page.counter(
        "sfmedir_rpc_connection_events_total", "Events of connections.", count,
        [("event", event)])
    }
  }
}
