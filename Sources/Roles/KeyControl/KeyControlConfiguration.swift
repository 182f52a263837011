import Base
import DaemonSupport
import Enrollment
import Keys
import Messages
import RPC

/// The settings of `sfmedir-kce`. cluster/config/kce.toml describes them.
public struct KeyControlConfiguration: Sendable, Equatable {
  public var common: CommonConfiguration
  /// The file or command that gives the seal key, which encrypts the key store. The file need not
  /// exist if the key is split into officers' shares.
  public var sealKey: SealKeySource
  public var policy: TrustPolicy
  /// The names of the cluster's code spaces. Masters refuse hash codes of other spaces.
  public var codeSpaces: [String]
  /// The names of the settings that a standby's file lacks. For these the standby uses the
  /// primary's values, also after its promotion.
  private var inherited: Set<String> = []

  public init(
    common: CommonConfiguration, sealKey: SealKeySource, policy: TrustPolicy = TrustPolicy(),
    codeSpaces: [String] = KeyRing.defaultCodeSpaces
  ) {
    self.common = common
    self.sealKey = sealKey
    self.policy = policy
    self.codeSpaces = codeSpaces
  }

  public init(path: String) throws(ConfigurationError) {
    try self.init(ConfigurationFile(path: path))
  }

  /// Reads the settings of the key control entity from its configuration file.
  ///
  /// - Parameter credentials: The daemon's systemd credentials. If they have the key that encrypts
  ///   the key store (the seal key), it is used instead of the configured file.
  public init(
    _ file: ConfigurationFile, credentials: ServiceCredentials = ServiceCredentials()
  ) throws(ConfigurationError) {
    common = try CommonConfiguration(file, needsKeyControl: false)
    sealKey = try file.sealKey()
    if case .file = sealKey, let path = credentials.path(of: "seal-key") { sealKey = .file(path) }
    policy = TrustPolicy()
    policy.certificateDays = try file.integer(
      "certificate_days", default: policy.certificateDays, in: 1...365)
    policy.officersNeeded = try file.integer(
      "officers_needed", default: policy.officersNeeded, in: 1...16)
    codeSpaces = try file.names(
      "code_spaces", default: KeyRing.defaultCodeSpaces, in: 1...KeyDelivery.maximumCodeSpaces)
    if common.keyControl != nil {
      inherited = Set(
        ["certificate_days", "officers_needed", "code_spaces"].filter { !file.has($0) })
    }
    try file.finish()
  }

  /// Returns the settings in effect: these, with the inherited ones taken from the key store.
  func inheriting(from state: KeyStoreState) -> Self {
    var own = self
    if inherited.contains("certificate_days") {
      own.policy.certificateDays = Int(state.certificateDays)
    }
    if inherited.contains("officers_needed") {
      own.policy.officersNeeded = Int(state.officersNeeded)
    }
    own.policy.officersNeeded = state.signaturesNeeded(configured: own.policy.officersNeeded)
    if inherited.contains("code_spaces") { own.codeSpaces = state.codeSpaces }
    return own
  }

  /// Stores the settings that a standby inherits.
  func record(in state: inout KeyStoreState) {
    let own = inheriting(from: state)
    state.certificateDays = UInt32(own.policy.certificateDays)
    state.officersNeeded = UInt32(own.policy.officersNeeded)
    state.codeSpaces = own.codeSpaces
  }

  /// The file that asks the running standby to become the primary, and then has its answer.
  var promotionPath: String { "\(common.stateDirectory)/promote" }

  /// The path to which `sfmedir-kce init` writes the recovery sheet by default.
  public var sheetPath: String { "\(common.stateDirectory)/recovery-sheet.txt" }
  public var storePath: String { "\(common.stateDirectory)/key-store" }

  var tokens: JoinTokens {
    JoinTokens(stateDirectory: common.stateDirectory, cluster: common.cluster)
  }

}
