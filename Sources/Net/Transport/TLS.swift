import Base
import COpenSSL

/// The error for certificates or keys that TLS cannot use.
public struct TLSError: Error, Equatable, Sendable, CustomStringConvertible {
  public let description: String
}

/// A node's TLS certificate and private key, and the certificate authority that it trusts, as PEM
/// text.
public struct Credentials: Sendable {
  public var certificatePEM: String
  public var privateKeyPEM: String
  public var authorityPEM: String
  /// The SHA-256 of each revoked public key. Peers with these keys are refused.
  public var revokedKeys: Set<[UInt8]>

  public init(
    certificatePEM: String, privateKeyPEM: String, authorityPEM: String,
    revokedKeys: Set<[UInt8]> = []
  ) {
    self.certificatePEM = certificatePEM
    self.privateKeyPEM = privateKeyPEM
    self.authorityPEM = authorityPEM
    self.revokedKeys = revokedKeys
  }
}

/// The key in a peer's certificate.
package struct PeerKey: Equatable, Sendable {
  /// The SHA-256 of the public key, as in ``Credentials/revokedKeys``.
  package let digest: [UInt8]
  /// The time at which the peer's certificate expires, in milliseconds since 1970.
  package let expiresAtMilliseconds: UInt64
}

/// OpenSSL's context for one set of credentials. Immutable.
final class TLSSettings: @unchecked Sendable {
  let pointer: OpaquePointer
  let revokedKeys: Set<[UInt8]>

  init(
    server: Bool, credentials: Credentials?, authorityPEM: String, verify: Int, isForeign: Bool
  ) throws(TLSError) {
    var reason = [CChar](repeating: 0, count: 256)
    let made = sfm_tls_context_new(
      server ? 1 : 0, credentials?.certificatePEM, credentials?.privateKeyPEM, authorityPEM,
      Int32(verify), &reason, reason.count)
    guard let made else { throw TLSError(description: text(reason)) }
    guard !isForeign || sfm_tls_context_allow_foreign(made) == 1 else {
      sfm_tls_context_free(made)
      throw TLSError(description: "TLS 1.2 is not available")
    }
    pointer = made
    revokedKeys = credentials?.revokedKeys ?? []
  }

  deinit { sfm_tls_context_free(pointer) }
}

/// The TLS 1.3 settings and credentials that many connections share. Credentials can be exchanged
/// at any time: open connections continue, new ones use the new credentials, and peers with revoked
/// keys are disconnected.
public final class TLSContext: Sendable {
  private let state: Locked<TLSSettings>
  private let isServer: Bool
  private let verify: Int
  fileprivate let isForeign: Bool

  private init(
    server: Bool, credentials: Credentials?, authorityPEM: String, verify: Int,
    isForeign: Bool = false
  ) throws(TLSError) {
    self.isForeign = isForeign
    isServer = server
    self.verify = verify
    state = Locked(
      try TLSSettings(
        server: server, credentials: credentials, authorityPEM: authorityPEM, verify: verify,
        isForeign: isForeign))
  }

  var settings: TLSSettings { state.withLock { $0 } }

  /// Replaces the credentials. If the new ones cannot be used, the old ones stay.
  public func reload(_ credentials: Credentials) throws(TLSError) {
    let settings = try TLSSettings(
      server: isServer, credentials: credentials, authorityPEM: credentials.authorityPEM,
      verify: verify, isForeign: isForeign)
    state.withLock { $0 = settings }
  }

  /// Creates the TLS context of a server, which verifies the certificates of its clients.
  ///
  /// - Parameter allowsAnonymousClients: whether clients without a certificate may connect. The RPC
  ///   server's permission table then decides what they may call, such as the method Join, with
  ///   which a new member gets its certificate from the KCE.
  public static func server(
    _ credentials: Credentials, allowsAnonymousClients: Bool = false
  ) throws(TLSError) -> TLSContext {
    try TLSContext(
      server: true, credentials: credentials, authorityPEM: credentials.authorityPEM,
      verify: allowsAnonymousClients ? SFM_TLS_VERIFY_OPTIONAL : SFM_TLS_VERIFY_REQUIRED)
  }

  public static func client(_ credentials: Credentials) throws(TLSError) -> TLSContext {
    try TLSContext(
      server: false, credentials: credentials, authorityPEM: credentials.authorityPEM,
      verify: SFM_TLS_VERIFY_REQUIRED)
  }

  /// Creates a TLS context for peers outside the cluster, such as a PACS. It allows TLS 1.2 besides
  /// 1.3. The peer needs a trusted certificate, but not the URI by which the cluster's certificates
  /// name their member.
  ///
  /// - Parameter server: whether the context is for the server's side of connections.
  package static func foreign(
    _ credentials: Credentials, server: Bool
  ) throws(TLSError) -> TLSContext {
    try TLSContext(
      server: server, credentials: credentials, authorityPEM: credentials.authorityPEM,
      verify: SFM_TLS_VERIFY_REQUIRED, isForeign: true)
  }

  /// Creates the TLS context of a client that has no valid certificate and wants to get one from
  /// the KCE.
  ///
  /// - Parameter authorityPEM: the certificate of the authority that the client trusts, as PEM
  ///   text. An expired one still works if it has signed a newer, valid authority, and the server's
  ///   certificate chain includes that newer one.
  public static func anonymous(authorityPEM: String) throws(TLSError) -> TLSContext {
    try TLSContext(
      server: false, credentials: nil, authorityPEM: authorityPEM, verify: SFM_TLS_VERIFY_REQUIRED)
  }
}

private func text(_ buffer: [CChar]) -> String {
  String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}

/// A client's last session with one server, which halves the cost of the next handshake. Confined
/// to its loop.
final class TLSSession {
  let pointer: OpaquePointer

  init() {
    guard let pointer = sfm_tls_session_new() else { preconditionFailure("no memory") }
    self.pointer = pointer
  }

  deinit { sfm_tls_session_free(pointer) }
}

/// One TLS connection over a nonblocking socket. Confined to its loop.
final class TLSStream: SocketStream {
  private let pointer: OpaquePointer
  // The stream holds the settings, because OpenSSL's reference keeps its own context alive, but not
  // this wrapper.
  private let settings: TLSSettings
  private let context: TLSContext
  private let session: TLSSession?
  /// The digest of the peer's key and, below, the expiry of its certificate. ``peer()`` sets both
  /// if the peer has a certificate.
  private(set) var peerKey: [UInt8] = []
  private(set) var peerExpiresAtMilliseconds: UInt64?

  init?(context: TLSContext, descriptor: Int32, session: TLSSession? = nil) {
    settings = context.settings
    guard let pointer = sfm_tls_new(settings.pointer, descriptor, session?.pointer) else {
      return nil
    }
    self.pointer = pointer
    self.context = context
    self.session = session
    super.init(descriptor: descriptor)
  }

  deinit { sfm_tls_free(pointer) }

  var isResumed: Bool { sfm_tls_is_resumed(pointer) != 0 }
  override var unsentBytes: Int { sfm_tls_unsent(pointer) }

  override func handshake() -> Outcome { outcome(Int(sfm_tls_handshake(pointer))) }

  func keepBuffers(_ keep: Bool) { sfm_tls_keep_buffers(pointer, keep ? 1 : 0) }

  func socketIsReadable() { sfm_tls_socket_is_readable(pointer) }

  override func read(into buffer: UnsafeMutableRawBufferPointer) -> Outcome {
    outcome(Int(sfm_tls_read(pointer, buffer.baseAddress!, buffer.count)))
  }

  override func write(_ bytes: UnsafeRawBufferPointer, more: Bool) -> Outcome {
    outcome(Int(sfm_tls_encrypt(pointer, bytes.baseAddress!, bytes.count, more ? 1 : 0)))
  }

  override func send() -> Outcome { outcome(Int(sfm_tls_send(pointer))) }

  func shutdown() { sfm_tls_shutdown(pointer) }

  /// The URI in the peer's verified certificate.
  override func peer() -> Peer {
    if context.isForeign { return .anonymous }
    var buffer = [CChar](repeating: 0, count: 256)
    let length = sfm_tls_peer_uri(pointer, &buffer, buffer.count)
    if length == 0 { return .anonymous }
    if length == -2 { return .unreadable("certificate refused: no longer valid") }
    guard length > 0 else { return .unreadable("the certificate does not have exactly one URI") }
    var ends: Int64 = 0
    peerKey = [UInt8](repeating: 0, count: 32)
    guard sfm_tls_peer_key(pointer, &peerKey, &ends) == 1 else {
      return .unreadable("the certificate's key cannot be read")
    }
    peerExpiresAtMilliseconds = UInt64(clamping: ends) * 1000
    return .uri(text(buffer))
  }

  func peerHasName(_ name: String) -> Bool { sfm_tls_peer_has_name(pointer, name) == 1 }

  /// Whether the peer's key is revoked according to the context's present credentials, not those of
  /// the handshake.
  func peerWasRevoked() -> Bool { context.settings.revokedKeys.contains(peerKey) }

  private func outcome(_ value: Int) -> Outcome {
    if value > 0 { return .done(value) }
    switch Int(value) {
    case -1: return .wantsRead
    case -2: return .wantsWrite
    case -3: return .closed
    default:
      var reason = [CChar](repeating: 0, count: 256)
      sfm_tls_error(pointer, &reason, reason.count)
      return .failed(TransportError(.tlsFailed, text(reason)))
    }
  }
}
