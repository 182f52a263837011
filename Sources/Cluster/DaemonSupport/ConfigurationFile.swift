import Base
import RPC
import TOMLKit

/// A configuration file in TOML.
///
/// Read all settings with the getters of ``ConfigurationSection``, then call ``finish()``, which
/// throws if the file has other keys: they are mistakes of the operator.
public struct ConfigurationFile: ConfigurationSection {
  public static let maximumBytes = 1 << 20

  public let path: String
  public let scope: ConfigurationScope

  public init(path: String) throws(ConfigurationError) {
    try self.init(path: path, text: Self.read(path))
  }

  /// Parses `text` as if it were the content of the configuration file at `path`.
  public init(path: String, text: String) throws(ConfigurationError) {
    self.path = path
    try Self.checkTableHeaders(path, text)
    do {
      let root = try TOMLTable(string: text)
      scope = ConfigurationScope(
        path: path, prefix: "", values: ConfigurationValue.entries(of: root),
        record: ConfigurationRecord(text: text))
    } catch let error as TOMLParseError {
      throw .syntax(
        path: path, line: error.source.begin.line, column: error.source.begin.column,
        reason: error.description)
    } catch {
      throw .unreadable(path: path, reason: "\(error)")
    }
  }

  /// Throws if the configuration file has keys that no getter has read.
  public func finish() throws(ConfigurationError) {
    let unread = scope.allKeys().filter { !scope.record.read.contains($0.used) }
    guard let first = unread.min(by: { $0.shown < $1.shown }) else { return }
    throw .unknown(path: path, key: first.shown, line: scope.record.line(of: first.name))
  }

  /// Throws if a line begins with brackets but no name follows them.
  ///
  /// The parser would stop the program in this case (marzer/tomlplusplus#301). This also refuses
  /// lists inside lists, which no setting uses.
  private static func checkTableHeaders(
    _ path: String, _ text: String
  ) throws(ConfigurationError) {
    let lines = text.split(omittingEmptySubsequences: false) { $0.isNewline }
    for (index, line) in lines.enumerated() {
      let scalars = line.unicodeScalars
      let start = scalars.drop { $0 == " " || $0 == "\t" }
      guard start.first == "[" else { continue }
      let brackets = start.dropFirst().first == "[" ? 2 : 1
      let name = start.dropFirst(brackets).drop { $0 == " " || $0 == "\t" }
      let isName = name.first.map {
        $0.isASCII && ($0.properties.isAlphabetic || "0123456789_-\"'".unicodeScalars.contains($0))
      }
      guard isName == true else {
        throw .syntax(
          path: path, line: index + 1, column: scalars.count - name.count + 1,
          reason: "the name of a table must follow the bracket")
      }
    }
  }

  private static func read(_ path: String) throws(ConfigurationError) -> String {
    let content: [UInt8]
    do throws(DiskError) {
      content = try Runtime.disk.read(path, maximumBytes: maximumBytes)
    } catch { throw .unreadable(path: path, reason: error.reason) }
    // The parser takes a C string and would ignore everything after a zero byte.
    guard !content.contains(0), let text = String(validating: content, as: UTF8.self) else {
      throw .unreadable(path: path, reason: "it is not UTF-8 text")
    }
    return text
  }
}

/// A table of a configuration, such as `[audit]`, or an element of a list such as `[[slaves]]`.
public struct ConfigurationTable: ConfigurationSection {
  public let scope: ConfigurationScope
}

/// The keys that were read, and the text in which errors find the lines of keys.
final class ConfigurationRecord {
  var read: Set<String> = []
  private let lines: [Substring]

  init(text: String) { lines = text.split(separator: "\n", omittingEmptySubsequences: false) }

  /// Returns the line that sets the key, from 1; nil if no line or several lines do.
  func line(of key: String) -> Int? {
    let matches = lines.indices.filter { index in
      let line = lines[index].drop { $0 == " " || $0 == "\t" || $0 == "[" }
      guard line.hasPrefix(key) else { return false }
      let rest = line.dropFirst(key.count).drop { $0 == " " || $0 == "\t" }
      return rest.first == "=" || rest.first == "]"
    }
    return matches.count == 1 ? matches[0] + 1 : nil
  }
}

/// The values of a table of a configuration file, with the table's place in that file.
public struct ConfigurationScope {
  let path: String
  /// The text before this table's keys in errors: "audit." for the table `[audit]`, "slaves[2]."
  /// for the third of the tables `[[slaves]]`.
  let prefix: String
  let values: [String: ConfigurationValue]
  let record: ConfigurationRecord

  func take(_ key: String) -> ConfigurationValue? {
    record.read.insert(prefix + key)
    return values[key]
  }

  /// Returns all keys of this table and of the tables in it. Each key has three forms: as a getter
  /// records it, as errors show it, and its last part.
  func allKeys() -> [(used: String, shown: String, name: String)] {
    values.flatMap { key, value -> [(used: String, shown: String, name: String)] in
      let own = [(used: prefix + key, shown: prefix + key, name: key)]
      guard record.read.contains(prefix + key) else { return own }
      switch value {
      case .table(let table): return own + inner(key, table).allKeys()
      case .array(let elements):
        return own
          + elements.enumerated().flatMap { index, element in
            guard case .table(let table) = element else {
              return [(used: String, shown: String, name: String)]()
            }
            return inner("\(key)[\(index)]", table).allKeys()
          }
      default: return own
      }
    }
  }

  /// Returns the scope of a table inside this one.
  ///
  /// - Parameter name: the table's key, with its index if it is an element of a list.
  func inner(_ name: String, _ table: [String: ConfigurationValue]) -> ConfigurationScope {
    ConfigurationScope(
      path: path, prefix: "\(prefix)\(name).", values: table, record: record)
  }
}

/// A value in TOML.
indirect enum ConfigurationValue {
  case string(String)
  case integer(Int)
  case number(Double)
  case boolean(Bool)
  case array([ConfigurationValue])
  case table([String: ConfigurationValue])
  case date

  static func entries(of table: TOMLTable) -> [String: ConfigurationValue] {
    Dictionary(
      zip(table.keys, table.values.map { ConfigurationValue($0) }), uniquingKeysWith: { $1 })
  }

  private init(_ value: TOMLValue) {
    if let text = value.string {
      self = .string(text)
    } else if let number = value.int {
      self = .integer(number)
    } else if let number = value.double {
      self = .number(number)
    } else if let flag = value.bool {
      self = .boolean(flag)
    } else if let array = value.array {
      self = .array((0..<array.count).map { ConfigurationValue(array[$0].tomlValue) })
    } else if let table = value.table {
      self = .table(Self.entries(of: table))
    } else {
      self = .date
    }
  }

  var typeName: String {
    switch self {
    case .string: "a text"
    case .integer: "an integer"
    case .number: "a number with a point"
    case .boolean: "true or false"
    case .array: "a list"
    case .table: "a table"
    case .date: "a date or a time"
    }
  }
}
