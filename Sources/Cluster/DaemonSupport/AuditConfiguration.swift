import Audit

extension AuditSettings {
  init(_ file: ConfigurationFile) throws(ConfigurationError) {
    self.init()
    isRequired = try file.boolean("audit_required", default: isRequired)
    let table = try file.table("audit")
    isEnabled = try table.boolean("enabled", default: isEnabled)
    guard isEnabled || !isRequired else {
      throw table.invalid("enabled", "is false, but audit_required is true")
    }
    retentionDays = try table.integer("retention_days", default: retentionDays, in: 1...36_525)
    callsPerSecond = try table.integer(
      "calls_per_second", default: callsPerSecond, in: 100...1_000_000)
    let keys = ["address", "server_name", "authority_file", "certificate_file", "key_file"]
    guard keys.contains(where: { table.has("syslog_\($0)") }) else { return }
    let address = try table.address("syslog_address")
    var receiver = SyslogReceiver(
      address: address, serverName: try table.string("syslog_server_name", default: address.host),
      authorityFile: try table.absolutePath("syslog_authority_file"))
    if table.has("syslog_certificate_file") || table.has("syslog_key_file") {
      receiver.certificateFile = try table.absolutePath("syslog_certificate_file")
      receiver.keyFile = try table.absolutePath("syslog_key_file")
    }
    syslog = receiver
  }
}
