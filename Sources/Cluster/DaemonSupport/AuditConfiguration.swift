import Audit

extension AuditSettings {
  init(_ file: ConfigurationFile) throws(ConfigurationError) {
    self.init()
    let table = try file.table("audit")
    isEnabled = try table.boolean("enabled", default: isEnabled)
    isRequired = try file.boolean("audit_required", default: isEnabled)
    guard isEnabled || !isRequired else {
      throw table.invalid("enabled", "is false, but audit_required is true")
    }
    retentionDays = try table.integer("retention_days", default: retentionDays, in: 1...36_525)
    callsPerSecond = try table.integer(
      "calls_per_second", default: callsPerSecond, in: 100...1_000_000)
    syslogSocket = try table.optionalAbsolutePath("syslog_socket")
  }
}
