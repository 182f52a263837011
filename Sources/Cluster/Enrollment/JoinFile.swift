import Base
import Messages
import RPC

/// A file with which a member joins: its identity, a one-time token and the authority to trust.
///
/// The file is secret until the token is used. docs/formats/join-file.md describes the format.
public struct JoinFile: Sendable, Equatable {
  public static let tokenBytes = 32
  public static let maximumBytes = 16 << 10
  private static let header = "sfmedir-join-1"
  private static let endOfPEM = "-----END CERTIFICATE-----\n"

  public let identity: Identity
  public let token: SecretBytes
  /// The certificate of the cluster's authority, in PEM.
  public let authorityPEM: String
  /// Lines of TOML for the new member's configuration, with the addresses that it needs to reach
  /// the cluster, such as the KCE's. The text may be empty.
  public let settings: String

  public init(identity: Identity, token: SecretBytes, authorityPEM: String, settings: String = "") {
    precondition(token.count == Self.tokenBytes, "a token has 32 bytes, not \(token.count)")
    self.identity = identity
    self.token = token
    self.authorityPEM = authorityPEM
    self.settings = settings
  }

  /// Reads the join file of a single member. Throws if the file admits several nodes.
  public static func load(_ path: String) throws(EnrollmentError) -> JoinFile {
    let all = try loadAll(path)
    guard all.count == 1 else {
      throw .malformedJoinFile(path: path, reason: "it admits a machine; use 'sfmedir join'")
    }
    return all[0]
  }

  /// Reads a join file that may admit several nodes of one machine. Such a file has the join files
  /// of these nodes one after the other.
  public static func loadAll(_ path: String) throws(EnrollmentError) -> [JoinFile] {
    var bytes: [UInt8]
    do {
      bytes = try Runtime.disk.readSecret(path, maximumBytes: maximumBytes)
    } catch {
      throw .file(error)
    }
    defer { zero(&bytes) }
    let starts = [0] + bytes.ranges(of: Array("\n\(header)\n".utf8)).map { $0.lowerBound + 1 }
    return try zip(starts, starts.dropFirst() + [bytes.count]).map {
      range throws(EnrollmentError) in
      var part = Array(bytes[range.0..<range.1])
      defer { zero(&part) }
      return try parse(part, path: path)
    }
  }

  /// Parses the join file of a single member.
  ///
  /// - Parameter path: the path to name in errors.
  public static func parse(
    _ bytes: [UInt8], path: String = "the text"
  ) throws(EnrollmentError) -> JoinFile {
    func malformed(_ reason: String) -> EnrollmentError {
      .malformedJoinFile(path: path, reason: reason)
    }
    guard bytes.count <= maximumBytes else { throw malformed("more than \(maximumBytes) bytes") }
    guard bytes.allSatisfy({ $0 == 10 || (32..<127).contains($0) }) else {
      throw malformed("a character that is neither printable ASCII nor a line feed")
    }
    let text = String(decoding: bytes, as: UTF8.self)
    let lines = text.split(separator: "\n", maxSplits: 5, omittingEmptySubsequences: false)
    guard lines.first.map(String.init) == header else {
      throw malformed("the first line is not '\(header)'")
    }
    guard lines.count == 6 else { throw malformed("it is truncated") }
    func value(_ line: Int, _ key: String) throws(EnrollmentError) -> String {
      let prefix = "\(key) = "
      guard lines[line].hasPrefix(prefix) else {
        throw malformed("line \(line + 1) is not '\(prefix)...'")
      }
      return String(lines[line].dropFirst(prefix.count))
    }
    let cluster = try value(1, "cluster")
    let roleName = try value(2, "role")
    let node = try value(3, "node")
    guard let roles = Role.parse(roleName) else { throw malformed("no role '\(roleName)'") }
    guard let identity = Identity(cluster: cluster, roles: roles, node: node) else {
      throw malformed("'\(cluster)' or '\(node)' is not a name")
    }
    // Errors never contain the token.
    guard var token = [UInt8](hex: try value(4, "token")), token.count == tokenBytes else {
      throw malformed("the token is not \(2 * tokenBytes) hexadecimal digits")
    }
    defer { zero(&token) }
    let end = lines[5].firstRange(of: endOfPEM)?.upperBound ?? lines[5].endIndex
    guard let authority = Certificate(pem: String(lines[5])) else {
      throw malformed("no authority's certificate in PEM after the token")
    }
    guard authority.isAuthority else { throw malformed("its certificate is not an authority's") }
    return JoinFile(
      identity: identity, token: SecretBytes(token), authorityPEM: authority.pem,
      settings: String(lines[5][end...]))
  }

  /// Returns the content of the join file, which ``parse(_:path:)`` reads.
  public func encoded() -> [UInt8] {
    let token = token.withBytes { $0.hex }
    let text = """
      \(Self.header)
      cluster = \(identity.cluster)
      role = \(identity.roleNames)
      node = \(identity.node)
      token = \(token)
      \(authorityPEM)

      """
    return Array((text + settings).utf8)
  }
}
