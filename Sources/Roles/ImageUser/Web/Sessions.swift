import Base
import RPC

/// One-time links, and the sessions that they start. All times are milliseconds since 1970.
struct Sessions {
  struct Reader: Sendable {
    let person: Identity
    /// Nil for a caller in this process.
    let key: PeerKey?
    /// Of the call that made the link.
    var purpose: String?
  }

  private struct Entry {
    enum Kind: Equatable {
      case link(search: String)
      case session(latestEnd: UInt64)
    }

    let reader: Reader
    let kind: Kind
    var end: UInt64
  }

  static let linkMilliseconds: UInt64 = 5 * 60_000
  static let idleMilliseconds: UInt64 = 30 * 60_000
  static let lifeMilliseconds: UInt64 = 8 * 3_600_000
  private static let maximumForPerson = 32

  var revokedKeys: Set<[UInt8]> = []
  /// Keyed by the digests of the secrets, so that the time of a lookup says nothing about them.
  private var entries: [[UInt8]: Entry] = [:]

  func admits(_ reader: Reader, at now: UInt64) -> Bool {
    reader.key.map { now < $0.expiresAtMilliseconds && !revokedKeys.contains($0.digest) } ?? true
  }

  mutating func makeLink(for reader: Reader, to search: String, at now: UInt64) -> String {
    add(Entry(reader: reader, kind: .link(search: search), end: now + Self.linkMilliseconds), now)
  }

  mutating func redeem(
    _ link: String, at now: UInt64
  ) -> (session: String, reader: Reader, search: String)? {
    guard let entry = valid(link, now), case .link(let search) = entry.kind else { return nil }
    end(link)
    let session = Entry(
      reader: entry.reader, kind: .session(latestEnd: now + Self.lifeMilliseconds),
      end: now + Self.idleMilliseconds)
    return (add(session, now), entry.reader, search)
  }

  mutating func reader(of session: String, at now: UInt64, prolongs: Bool) -> Reader? {
    guard let entry = valid(session, now), case .session(let latest) = entry.kind else {
      return nil
    }
    if prolongs { entries[Self.digest(session)]?.end = min(latest, now + Self.idleMilliseconds) }
    return entry.reader
  }

  mutating func end(_ secret: String) { entries[Self.digest(secret)] = nil }

  private func valid(_ secret: String, _ now: UInt64) -> Entry? {
    entries[Self.digest(secret)].flatMap { now < $0.end && admits($0.reader, at: now) ? $0 : nil }
  }

  private mutating func add(_ entry: Entry, _ now: UInt64) -> String {
    entries = entries.filter { now < $0.value.end }
    let own = entries.filter { $0.value.reader.person == entry.reader.person }
    if own.count >= Self.maximumForPerson, let first = own.min(by: { $0.value.end < $1.value.end })
    {
      entries[first.key] = nil
    }
    let secret = SystemEntropy().bytes(24).hex
    entries[Self.digest(secret)] = entry
    return secret
  }

  private static func digest(_ secret: String) -> [UInt8] { sha256(Array(secret.utf8)) }
}
