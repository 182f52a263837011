import Base

extension Credentials {
  /// Reads a file as the tools of providers write it (docs/operate/buckets.md#credentials). It
  /// takes the profile `default`, or else the only one with a key.
  ///
  /// The error completes a sentence about the file, and quotes nothing of it.
  init(file bytes: [UInt8]) throws(CredentialSource.Failure) {
    var text = SecretText.utf8(of: bytes)
    // The parser's slices must be gone first, or this would erase a copy.
    defer { zero(&text) }
    self = try CredentialsFile(text).credentials()
  }
}

/// The access keys in a file of settings, of JSON or of CSV.
private struct CredentialsFile {
  typealias Failure = CredentialSource.Failure
  /// A slice of the file, so that no secret is copied.
  typealias Bytes = ArraySlice<UInt8>

  private enum Part: String {
    case keyID = "access key"
    case secret = "secret key"
    case token = "session token"

    /// Recognizes the names that AWS, MinIO, s3cmd, rclone and boto use.
    init?(name: some Sequence<UInt8>) {
      let letters = name.filter { !" \t_-\"'".utf8.contains($0) }
      let plain = String(decoding: letters, as: UTF8.self).lowercased()
      switch plain.trimmingPrefix("aws").trimmingPrefix("gs") {
      case "accesskeyid", "accesskey": self = .keyID
      case "secretaccesskey", "secretkey": self = .secret
      case "sessiontoken", "securitytoken", "accesstoken": self = .token
      default: return nil
      }
    }
  }

  private struct Setting {
    let part: Part
    let value: Bytes
    /// The place for messages, such as " in line 3".
    let place: String
  }

  private static let standard = "default"

  /// The settings of each profile. A row of a table and an object of JSON are profiles too.
  private var profiles: [String: [Setting]] = [:]
  /// The first line that is no setting, or that has no value for a key.
  private var unreadLine: Int?

  init(_ text: [UInt8]) throws(Failure) {
    if Self.trimmed(text[...]).first == UInt8(ascii: "{") {
      guard let json = try? JSONValue(parsing: text) else {
        throw Failure(description: "begins like JSON, but is no valid JSON; save it again")
      }
      add(json)
    } else if !addTable(text) {
      addSettings(text)
    }
  }

  func credentials() throws(Failure) -> Credentials {
    let keyed = profiles.values.filter { $0.contains { $0.part != .token } }
    guard let settings = profiles[Self.standard] ?? (keyed.count > 1 ? nil : keyed.first ?? [])
    else {
      throw Failure(
        description: "has \(keyed.count) keys, and none is [default]; keep only the bucket's")
    }
    var values: [Part: Bytes] = [:]
    for setting in settings {
      let name = setting.part.rawValue + setting.place
      guard setting.value.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
        throw Failure(description: "has a blank or a character outside ASCII in the \(name)")
      }
      guard values[setting.part] ?? setting.value == setting.value else {
        throw Failure(description: "has a second \(name); keep only the bucket's")
      }
      values[setting.part] = setting.value
    }
    if let found = Credentials(
      keyID: values[.keyID], secret: values[.secret], token: values[.token])
    {
      return found
    }
    let missing = [(Part.keyID, "aws_access_key_id"), (.secret, "aws_secret_access_key")]
      .filter { values[$0.0] == nil }.map(\.1)
    let isChosen = profiles.count > 1 && profiles[Self.standard] != nil
    throw Failure(
      description: "must set " + missing.joined(separator: " and ")
        + (isChosen ? " in the profile [default]" : "")
        + (unreadLine.map { "; line \($0) is not of the form 'name = value'" } ?? ""))
  }

  // MARK: JSON and CSV

  private mutating func add(_ json: JSONValue) {
    if case .array(let items) = json { for item in items { add(item) } }
    guard case .object(let object) = json else { return }
    var settings: [Setting] = []
    for member in object.members {
      add(member.value)
      guard case .string(let text) = member.value, !text.isEmpty,
        let part = Part(name: member.key.utf8)
      else { continue }
      settings.append(Setting(part: part, value: Bytes(text.utf8), place: ""))
    }
    profiles["\(profiles.count)"] = settings
  }

  /// Adds the rows of a table. Returns false if the file is no table of keys.
  private mutating func addTable(_ text: [UInt8]) -> Bool {
    guard var rows = try? CSVReader(text), let titles = rows.next()?.fields else { return false }
    let parts = titles.map { Part(name: $0.utf8) }
    guard parts.contains(.keyID), parts.contains(.secret) else { return false }
    for row in rows {
      profiles["\(row.line)"] = zip(parts, row.fields).compactMap { part, cell in
        let value = Self.trimmed(Bytes(cell.utf8))
        guard let part, !value.isEmpty else { return nil }
        return Setting(part: part, value: value, place: " in line \(row.line)")
      }
    }
    return true
  }

  // MARK: Settings

  /// Adds the lines of an INI file or a shell script. Keys before the first profile are `default`.
  private mutating func addSettings(_ text: [UInt8]) {
    var profile = Self.standard
    let lines = text.split(separator: text.contains(10) ? 10 : 13, omittingEmptySubsequences: false)
    for (number, line) in zip(1..., lines.map(Self.trimmed)) {
      guard let first = line.first, !"#;".utf8.contains(first) else { continue }
      if first == UInt8(ascii: "[") {
        let title = Self.trimmed(line.dropFirst().prefix { $0 != UInt8(ascii: "]") })
        let name = Self.unquoted(Self.dropping(["profile "], from: title))
        profile = String(decoding: name, as: UTF8.self)
        if profile.lowercased() == Self.standard { profile = Self.standard }
        profiles[profile] = profiles[profile] ?? []
        continue
      }
      let setting = Self.dropping(["export ", "declare -x ", "set ", "$env:"], from: line)
      guard let sign = setting.firstIndex(where: { "=:".utf8.contains($0) }) else {
        unreadLine = unreadLine ?? number
        continue
      }
      guard let part = Part(name: setting[..<sign]) else { continue }
      let value = Self.unquoted(Self.withoutComment(Self.trimmed(setting[(sign + 1)...])))
      if value.isEmpty {
        if part != .token { unreadLine = unreadLine ?? number }
      } else {
        profiles[profile, default: []].append(
          Setting(part: part, value: value, place: " in line \(number)"))
      }
    }
  }

  /// Removes one of these beginnings, which may be in capitals.
  private static func dropping(_ beginnings: [String], from bytes: Bytes) -> Bytes {
    let found = beginnings.first { bytes.starts(with: $0.utf8) { $0 | 0x20 == $1 } }
    return trimmed(bytes.dropFirst(found?.utf8.count ?? 0))
  }

  /// Removes a comment that follows a blank. A key itself may have any visible character.
  private static func withoutComment(_ value: Bytes) -> Bytes {
    let word = value.prefix { $0 > 32 }
    return trimmed(value[word.endIndex...]).first.map("#;".utf8.contains) == true ? word : value
  }

  /// Removes the quotes around a value, and the semicolon that ends a command after them.
  private static func unquoted(_ value: Bytes) -> Bytes {
    let quoted = value.last == UInt8(ascii: ";") ? value.dropLast() : value
    guard quoted.count > 1, let quote = quoted.first, "\"'".utf8.contains(quote),
      quoted.last == quote
    else { return value }
    return quoted.dropFirst().dropLast()
  }

  private static func trimmed(_ bytes: Bytes) -> Bytes {
    var rest = bytes.drop { $0 <= 32 }
    while let last = rest.last, last <= 32 { rest = rest.dropLast() }
    return rest
  }
}
