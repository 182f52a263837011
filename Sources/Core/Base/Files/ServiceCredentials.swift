import Glibc

/// The files that systemd gives to this service only, as `LoadCredential=` of its unit says.
public struct ServiceCredentials: Sendable {
  private let folder: String?

  /// Refers to the credentials in a folder, by default the one that systemd names.
  ///
  /// - Parameter folder: the folder with the credentials; nil if the service has none.
  public init(
    folder: String? = getenv("CREDENTIALS_DIRECTORY").map { String(cString: $0) }
  ) {
    self.folder = folder
  }

  /// Returns the path of a credential, or nil if the service did not get it.
  public func path(of name: String) -> String? {
    guard let path = folder.map({ "\($0)/\(name)" }), Runtime.disk.exists(path) else { return nil }
    return path
  }

  /// Whether the path is in the folder of systemd's credentials. The service cannot remove such a
  /// file.
  public func contain(_ path: String) -> Bool {
    folder.map { path.hasPrefix("\($0)/") } ?? false
  }
}
