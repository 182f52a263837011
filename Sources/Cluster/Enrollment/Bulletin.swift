import Base
import Messages
import RPC

extension Bulletin {
  /// Returns the revocations of this bulletin that `later` lacks although they have not expired. If
  /// there are any, the KCE that sent `later` has an older copy of the key store.
  public func revocations(missingIn later: Bulletin, at now: Timestamp) -> [Revocation] {
    let listed = Set(later.revocations.map(\.keyDigest))
    return revocations.filter {
      $0.untilMilliseconds > now.milliseconds && !listed.contains($0.keyDigest)
    }
  }

  /// Merges `later`, a newly received bulletin of the KCE, with this stored one, and returns the
  /// bulletin to keep. That is `later` plus this bulletin's unexpired revocations that `later`
  /// lacks, so that a member never forgets one early.
  ///
  /// If `later` comes from a replaced KCE or a lagging standby (``isBehind(_:)``), the result is
  /// this bulletin with the sequence number of `later`.
  public func followed(by later: Bulletin, at now: Timestamp) -> Bulletin {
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
  /// Returns these TLS credentials updated from the KCE's bulletin: they trust its certificate
  /// authorities, if it lists any, and also refuse its revoked keys. Their own certificate and key
  /// stay the same.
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

  /// Whether this request for the approval of officers must be signed by an officer of a particular
  /// site (`site`), and none of them has signed yet.
  public var awaitsSite: Bool {
    !site.isEmpty && !signatures.contains { Identity.site(of: $0.officer) == site }
  }

  public var isComplete: Bool { signatures.count >= Int(needed) && !awaitsSite }

  /// The bytes that an officer signs to approve the requested action: a fixed prefix, and the
  /// request's id, expiry and statement. The prefix keeps the signature from being valid for other
  /// data.
  public var signedBytes: [UInt8] {
    Array("sfmedir-decision-1\n\(id.hex)\n\(expiresAtMilliseconds)\n\(statement)".utf8)
  }
}

/// The file in a member's state folder that stores the last bulletin from the KCE. With it, the
/// member still knows the revocations after a restart, even if the KCE cannot be reached.
public struct BulletinFile: Sendable {
  private let path: String

  public init(stateDirectory: String) { path = stateDirectory + "/bulletin" }

  /// Reads the stored bulletin. A missing or damaged file gives an empty bulletin, until the next
  /// report to the KCE replaces it. Blocks on the disk.
  public func load() -> Bulletin {
    (try? Bulletin(decoding: Runtime.disk.read(path, maximumBytes: 4 << 20)))
      ?? Bulletin()
  }

  public func store(_ bulletin: Bulletin) throws(DiskError) {
    try Runtime.disk.write(bulletin.encoded(), to: path)
  }
}
