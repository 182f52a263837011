import Base
import DaemonSupport
import DicomNetwork
import RPC

/// The gateway's settings from `pacs.toml`: its application entity (AE) titles and ports, the
/// limits of its spool of received objects, and the peers that may call it.
package struct GatewaySettings: Sendable {
  enum Purpose: String, CaseIterable { case research, teaching }

  let title: String
  let similarTitle: String
  /// The purpose of searches that are sent to the title SIMILAR, or nil if that title is off.
  let purpose: Purpose?
  let listen: Address?
  /// The address for HL7 without TLS, or nil if that port is off.
  let hl7Listen: Address?
  let tls: TLSFiles?
  let maximumAssociations: Int
  let timeout: Duration
  /// The time without a new object after which a study that is sent as a query is complete.
  var quietTime = Duration.seconds(2)
  let commitmentWait: Duration
  let quotaBytes: UInt64
  let reserveBytes: UInt64
  let pacsPeers: [PACSPeer]
  let senders: [Caller]
  let hl7Senders: [HL7Sender]

  package init(_ file: ConfigurationFile) throws(ConfigurationError) {
    title = try file.title("title", default: "SFMEDIR")
    similarTitle = try file.title("similar_title", default: "SIMILAR")
    purpose = file.has("purpose") ? try file.choice("purpose") as Purpose : nil
    tls = file.has("tls") ? try TLSFiles(file.table("tls")) : nil
    listen = try tls == nil ? file.address("dicom_listen") : file.optionalAddress("dicom_listen")
    hl7Listen = try file.optionalAddress("hl7_listen")
    maximumAssociations = try file.integer("maximum_associations", default: 16, in: 1...256)
    timeout = .seconds(try file.integer("timeout_seconds", default: 60, in: 1...3600))
    commitmentWait = .seconds(
      try file.integer("commitment_wait_seconds", default: 300, in: 0...86_400))
    quotaBytes = UInt64(try file.integer("spool_mib", default: 20_480, in: 1...(1 << 24))) << 20
    reserveBytes =
      UInt64(try file.integer("reserve_free_mib", default: 1024, in: 0...(1 << 24))) << 20
    pacsPeers = try file.tables("pacs").map(PACSPeer.init)
    senders = try file.tables("senders").map(Caller.init)
    hl7Senders = try file.tables("hl7_senders").map(HL7Sender.init)

    guard title != similarTitle else { throw file.invalid("similar_title", "equals title") }
    guard Set(pacsPeers.map(\.title)).subtracting([Caller.anyTitle]).count == pacsPeers.count else {
      throw file.invalid("pacs", "needs a different title for each PACS, and not \"*\"")
    }
    guard purpose == nil || !pacsPeers.isEmpty else {
      throw file.invalid("purpose", "needs a [[pacs]] that takes the answers")
    }
    guard
      tls?.listen != nil || (pacsPeers.map(\.caller) + senders).allSatisfy({ $0.tlsName == nil })
    else { throw file.invalid("tls", "is missing or has no listen, but a peer has a tls_name") }
    try checkHL7(file)
  }

  private func checkHL7(_ file: ConfigurationFile) throws(ConfigurationError) {
    guard hl7Senders.isEmpty == (hl7Listen == nil && tls?.hl7Listen == nil) else {
      throw file.invalid("hl7_senders", "and hl7_listen need each other; set both or neither")
    }
    guard Set(hl7Senders.map(\.name)).count == hl7Senders.count else {
      throw file.invalid("hl7_senders", "needs a different name for each sender")
    }
    guard tls?.hl7Listen != nil || hl7Senders.allSatisfy({ $0.tlsName == nil }) else {
      throw file.invalid("tls", "is missing or has no hl7_listen, but a sender has a tls_name")
    }
  }

  /// Checks that the gateway's TLS certificates for DICOM can be loaded, and returns a one-line
  /// summary of its application entity (AE) titles. Blocks on the disk.
  package func check() throws -> String {
    _ = try tls.map { try TLSContext.foreign($0.read(), server: true) }
    return "title \(title); \(similarTitle) is " + (purpose.map { "for \($0)" } ?? "off")
  }

  func pacs(titled title: String) -> PACSPeer? { pacsPeers.first { $0.title == title } }

  /// Returns the entries that may admit this title. The title of a PACS is admitted only by its own
  /// entry.
  func callers(titled title: String) -> [Caller] {
    pacs(titled: title).map { [$0.caller] }
      ?? senders.filter { $0.title == title || $0.title == Caller.anyTitle }
  }

  /// Returns the first HL7 sender that fits a connection.
  ///
  /// - Parameter hasName: whether the peer has shown a certificate for a name.
  func hl7Sender(at host: String, hasName: (String) -> Bool) -> HL7Sender? {
    hl7Senders.first { $0.mayCall(from: host) && $0.tlsName.map(hasName) != false }
  }

  func lists(host: String) -> Bool {
    (pacsPeers.map(\.caller) + senders).contains { $0.mayCall(from: host) }
  }
}

/// An entry of the allow-list.
struct Caller: Sendable {
  static let anyTitle = "*"

  let title: String
  /// The name for which the peer must have a TLS certificate, or nil if it needs none.
  let tlsName: String?
  private let networks: [Network]

  init(_ table: ConfigurationTable) throws(ConfigurationError) {
    title = try table.title("title")
    tlsName = try table.optionalString("tls_name")
    networks = try table.networks("from")
  }

  func mayCall(from host: String) -> Bool { networks.contains { $0.contains(host) } }
}

/// A PACS or a workstation. The gateway calls no other DICOM nodes.
struct PACSPeer: Sendable {
  let caller: Caller
  let address: Address
  let mayAskForCommitment: Bool
  let readsWithoutTLS: Bool
  let mirror: MirrorSettings

  var title: String { caller.title }

  init(_ table: ConfigurationTable) throws(ConfigurationError) {
    caller = try Caller(table)
    address = try table.address("address")
    mayAskForCommitment = try table.boolean("storage_commitment", default: false)
    readsWithoutTLS = try table.boolean("read_without_tls", default: false)
    mirror = try MirrorSettings(table)
  }
}

/// The hospital's own certificates for DICOM and HL7, and the ports that use them.
struct TLSFiles: Sendable {
  let listen: Address?
  let hl7Listen: Address?
  private let certificate: String
  private let key: String
  private let authority: String

  init(_ table: ConfigurationTable) throws(ConfigurationError) {
    hl7Listen = try table.optionalAddress("hl7_listen")
    listen = try hl7Listen == nil ? table.address("listen") : table.optionalAddress("listen")
    certificate = try table.absolutePath("certificate_file")
    key = try table.absolutePath("key_file")
    authority = try table.absolutePath("authority_file")
  }

  /// Reads the certificate, its key and the authority. Blocks on the disk.
  func read() throws -> Credentials {
    func text(_ path: String) throws -> String {
      let bytes =
        try path == key
        ? Runtime.disk.readSecret(path, maximumBytes: 1 << 20)
        : Runtime.disk.read(path, maximumBytes: 1 << 20)
      return String(decoding: bytes, as: UTF8.self)
    }
    return try Credentials(
      certificatePEM: text(certificate), privateKeyPEM: text(key), authorityPEM: text(authority))
  }
}

extension ConfigurationSection {
  /// Reads a list of IP addresses and networks.
  func networks(_ key: String) throws(ConfigurationError) -> [Network] {
    try strings(key).map { text throws(ConfigurationError) in
      guard let network = Network(text) else {
        throw invalid(key, "has '\(text)'; it takes \"10.1.2.3\" or \"10.1.0.0/16\"")
      }
      return network
    }
  }

  fileprivate func title(
    _ key: String, default fallback: String? = nil
  ) throws(ConfigurationError) -> String {
    let text = try string(key, default: fallback)
    guard Negotiation.isTitle(text) else {
      throw invalid(key, "is '\(text)'; a title has 1 to 16 ASCII characters and no backslash")
    }
    return text
  }
}
