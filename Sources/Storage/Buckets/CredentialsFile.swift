import Base

extension Credentials {
  private typealias Bytes = ArraySlice<UInt8>

  /// Reads a file in the format of the AWS command line. It takes the profile `default`, or else
  /// the only one. Lines before the first profile count as `default`.
  ///
  /// The error completes a sentence about the file, and quotes nothing of it.
  init(file bytes: [UInt8]) throws(CredentialSource.Failure) {
    let profiles = Self.profiles(in: bytes)
    guard
      let settings = profiles["default"]
        ?? (profiles.count > 1 ? nil : profiles.first?.value ?? [:])
    else {
      throw .init(
        description: "has \(profiles.count) profiles, and none is [default]; keep only the bucket's"
      )
    }
    guard
      let credentials = Credentials(
        keyID: settings["aws_access_key_id"], secret: settings["aws_secret_access_key"],
        token: settings["aws_session_token"].flatMap { $0.isEmpty ? nil : $0 })
    else {
      throw .init(
        description: "must set aws_access_key_id and aws_secret_access_key"
          + (profiles.count > 1 ? " in the profile [default]" : ""))
    }
    self = credentials
  }

  /// Returns the settings of each profile. The values are slices, so that no secret is copied.
  private static func profiles(in bytes: [UInt8]) -> [String: [String: Bytes]] {
    var profiles: [String: [String: Bytes]] = [:]
    var profile = "default"
    let text = bytes.dropFirst(bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    for line in text.split(whereSeparator: { $0 == 10 || $0 == 13 }).map(trimmed) {
      guard let first = line.first, !"#;".utf8.contains(first) else { continue }
      if first == UInt8(ascii: "[") {
        let name = trimmed(line.dropFirst().prefix { $0 != UInt8(ascii: "]") })
        profile = String(decoding: name, as: UTF8.self)
        profiles[profile] = profiles[profile] ?? [:]
      } else if let sign = line.firstIndex(where: { "=:".utf8.contains($0) }) {
        let name = String(decoding: trimmed(line[..<sign]), as: UTF8.self).lowercased()
        profiles[profile, default: [:]][name] = trimmed(line[(sign + 1)...])
      }
    }
    return profiles
  }

  private static func trimmed(_ bytes: Bytes) -> Bytes {
    var rest = bytes.drop { $0 <= 32 }
    while let last = rest.last, last <= 32 { rest = rest.dropLast() }
    return rest
  }
}
