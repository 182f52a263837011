/// A media type with its parameters, or one range of the field Accept (RFC 9110, section 12.5.1).
public struct MediaType: Sendable, Equatable {
  /// The type and subtype, such as "image/jpeg". They are in lower case, like the names of the
  /// parameters.
  public let name: String
  public private(set) var parameters: [String: String] = [:]

  public init(_ text: some StringProtocol) {
    let parts = Self.split(text, at: ";")
    name = parts.first?.lowercased() ?? ""
    for part in parts.dropFirst() {
      let key = part.prefix { $0 != "=" }
      parameters[key.lowercased()] = part.dropFirst(key.count + 1).filter { $0 != "\"" }
    }
  }

  /// Parses an HTTP Accept field into the media ranges that the client accepts, the best first.
  /// Without the field the client accepts all types.
  public static func accepted(by field: String?) -> [MediaType] {
    func quality(_ type: MediaType) -> Double { Double(type.parameters["q"] ?? "1") ?? 0 }
    let ranges = split(field ?? "", at: ",").map { MediaType($0) }
    guard !ranges.isEmpty else { return [MediaType("*/*")] }
    return ranges.filter { quality($0) > 0 }.sorted { quality($0) > quality($1) }
  }

  /// Whether this media range of an HTTP Accept field, such as "image/*", includes a media type
  /// such as "image/jpeg".
  public func includes(_ type: String) -> Bool {
    name == type || name == "*/*" || name.hasSuffix("/*") && type.hasPrefix(name.dropLast())
  }

  /// The media range that a client accepts for the parts of a multipart/related body, from the
  /// parameter `type` of this range; any type if that parameter is missing. It is nil if this range
  /// does not include multipart/related.
  public var part: MediaType? {
    guard includes("multipart/related") else { return nil }
    // Some clients put the transfer syntax inside the quotes of the type.
    var part = MediaType(parameters["type"] ?? "*/*")
    part.parameters.merge(parameters) { own, _ in own }
    return part
  }

  private static func split(_ text: some StringProtocol, at separator: Character) -> [String] {
    var parts = [""]
    var isQuoted = false
    for letter in text {
      if letter == "\"" { isQuoted.toggle() }
      if letter == separator, !isQuoted {
        parts.append("")
      } else if isQuoted || !letter.isWhitespace {
        parts[parts.count - 1].append(letter)
      }
    }
    return parts.filter { !$0.isEmpty }
  }
}
