import Base
import Messages
import RPC

extension Bulletin {
  /// The revocations of this bulletin that a later one lacks although they have not lapsed. Its key
  /// store is an older copy then.
  public func revocations(missingIn later: Bulletin, at now: UInt64) -> [Revocation] {
    let listed = Set(later.revocations.map(\.keyDigest))
    return revocations.filter { $0.untilMilliseconds > now && !listed.contains($0.keyDigest) }
  }

  /// The later bulletin with the revocations that it lacks. A member never forgets one early.
  public func followed(by later: Bulletin, at now: UInt64) -> Bulletin {
    if later.isBehind(self) {
      var kept = self
      kept.sequence = later.sequence
      return kept
    }
    var merged = later
    merged.revocations += revocations(missingIn: later, at: now)
    // A KCE that has just started does not know the address.
    if later.coordinator.isEmpty { merged.coordinator = coordinator }
    return merged
  }

  var authorityCertificates: [Certificate] { authorities.compactMap { Certificate(der: $0) } }
}

extension Credentials {
  /// The same certificate and key, with the authorities and revocations of the bulletin.
  package func following(_ bulletin: Bulletin) -> Credentials {
    var credentials = self
    let authorities = bulletin.authorityCertificates
    if !authorities.isEmpty {
      credentials.authorityPEM = authorities.map(\.pem).joined(separator: "\n")
    }
    credentials.revokedKeys.formUnion(bulletin.revocations.map(\.keyDigest))
    return credentials
  }
}

extension Decision {
  public var signers: String { signatures.map(\.officer).joined(separator: ", ") }

  /// Whether an officer of the site that it concerns has yet to sign.
  public var awaitsSite: Bool {
    !site.isEmpty && !signatures.contains { Identity.site(of: $0.officer) == site }
  }

  public var isComplete: Bool { signatures.count >= Int(needed) && !awaitsSite }

  /// The bytes that an officer signs. The label keeps the signature from being valid for other
  /// data.
  public var signedBytes: [UInt8] {
    Array("sfmedir-decision-1\n\(id.hex)\n\(expiresAtMilliseconds)\n\(statement)".utf8)
  }
}

/// The last bulletin in a member's folder, so that revocations outlast a restart without the KCE.
public struct BulletinFile: Sendable {
  private let path: String

  public init(stateDirectory: String) { path = stateDirectory + "/bulletin" }

  /// A missing or damaged file counts as empty, until the next report. Blocks.
  public func load() -> Bulletin {
    (try? Bulletin(decoding: Runtime.disk.read(path, maximumBytes: 4 << 20)))
      ?? Bulletin()
  }

  public func store(_ bulletin: Bulletin) throws(DiskError) {
    try Runtime.disk.write(bulletin.encoded(), to: path)
  }
}
