import DaemonSupport
import Dicom

/// A system that may send HL7 messages. Its address, its certificate or both identify it; no field
/// of a message does.
struct HL7Sender: Sendable {
  /// The name in the history and the audit, under which the owner counts the sender's changes.
  let name: String
  /// The name for which the sender must have a TLS certificate, or nil if it needs none.
  let tlsName: String?
  /// The character set that overrules MSH-18, or nil.
  let characterSet: String?
  /// The networks from which the sender calls, or nil if its certificate alone admits it.
  private let networks: [Network]?

  init(_ table: ConfigurationTable) throws(ConfigurationError) {
    name = try table.name("name")
    tlsName = try table.optionalString("tls_name")
    characterSet = try table.optionalString("character_set")
    networks = try tlsName == nil || table.has("from") ? table.networks("from") : nil
    if let characterSet, (try? HL7Message.all(in: [], encoding: characterSet)) == nil {
      throw table.invalid(
        "character_set", "is '\(characterSet)'; it takes a name such as \"ISO-8859-1\"")
    }
  }

  func mayCall(from host: String) -> Bool { networks?.contains { $0.contains(host) } ?? true }
}
