import ArgumentParser
import Base
import Foundation
import TestScheduling
import Testing

@testable import CommandLineTool

/// The names that docs/reference/compatibility.md promises. Tests/Golden/names lists them. Names
/// may be added, so each test only looks for those that are missing.
@Suite(.computes) struct CompatibilityTests {
  private static let root = URL(filePath: #filePath).deletingLastPathComponent()
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent().path

  @Test func storedMessagesKeepTheNumbersAndTypesOfTheirFields() throws {
    var fields: [String: Set<String>] = [:]
    var message = ""
    for line in try texts(below: "Protos", ending: ".proto").flatMap(\.lines) {
      let words = line.prefix { $0 != "/" && $0 != ";" }.split(separator: " ")
      if line.hasPrefix("message ") || line.hasPrefix("enum ") { message = String(words[1]) }
      fields[message, default: []].insert(words.joined(separator: " "))
    }
    for (message, promised) in try sections(of: "messages.txt") {
      let missing = Set(promised).subtracting(fields[message] ?? [])
      #expect(missing.isEmpty, "\(message) has lost \(missing)")
    }
  }

  /// An older reader would misread an addition to these (docs/formats/README.md#later-formats).
  @Test(arguments: ["RowFacts", "RowKind", "Fact", "FactKey", "FactKind", "SharingFact"])
  func anAdditionNeedsANewArchiveFormat(name: String) throws {
    let lines = try texts(below: "Protos", ending: ".proto").flatMap(\.lines)
    let body = lines.drop { $0 != "message \(name) {" && $0 != "enum \(name) {" }
      .prefix { $0 != "}" }
    let fields = body.filter { line in line.prefix { $0 != "/" }.contains("=") }
    let promised = try sections(of: "messages.txt")[name]
    #expect(fields.count == promised?.count)
  }

  @Test func theHelpOfEachCommandKeepsItsKeys() throws {
    for (name, promised) in try sections(of: "json-keys.txt") {
      var command: any ParsableCommand.Type = SFMedIR.self
      for word in name.words {
        let found = command.configuration.subcommands.first { $0._commandName == word }
        command = try #require(found, "the command '\(name)' is gone")
      }
      let help = command.configuration.discussion
      let described = help.components(separatedBy: "JSON: ").dropFirst().flatMap(\.words)
      let missing = Set(promised.flatMap(\.words)).subtracting(described)
      #expect(missing.isEmpty, "'\(name)' has lost \(missing)")
    }
  }

  /// A key is a literal in the code, or the name of a field of a printed message.
  @Test func theCodeKeepsTheKeysOfAllCommands() throws {
    let code = try ["Sources/CLI", "Sources/Site"].flatMap {
      try texts(below: $0, ending: ".swift")
    }
    let literals = code.flatMap { $0.utf8.split(separator: UInt8(ascii: "\"")) }
      .map { String(Substring($0)) }
    let fields = try texts(below: "Protos", ending: ".proto").flatMap(\.lines)
      .compactMap { $0.prefix { $0 != "/" }.split(separator: " ").dropLast(2).last }
      .map(String.init)
    let known = Set(literals + fields)
    for (name, promised) in try sections(of: "json-keys.txt") {
      let missing = Set(promised.flatMap(\.words)).subtracting(known)
      #expect(missing.isEmpty, "'\(name)' has lost \(missing)")
    }
  }

  /// A renamed key passes the test above if another command or a message still has its old name.
  /// But its new name is in no list.
  @Test func theCodeWritesOnlyListedKeys() throws {
    let code = try ["CommandLineTool", "ClusterClient", "ArchiveReader", "Terminal"].flatMap {
      try texts(below: "Sources/CLI/\($0)", ending: ".swift")
    }
    let written = Set(code.flatMap(\.writtenKeys))
    try #require(written.count > 200, "the test does not understand the code any more")
    let promised = try sections(of: "json-keys.txt").values.joined().flatMap(\.words)
    let outsideOfHelp = [
      "type", "exit_status", "distance", "campaign", "classes", "pictures", "precision",
      "precision_without", "code_space", "indexed_files", "index_complete_milliseconds",
    ]
    let unlisted = written.subtracting(promised + outsideOfHelp)
    #expect(unlisted.isEmpty, "add new keys to json-keys.txt, and rename none: \(unlisted)")
  }

  /// An image is no unit of the archive (docs/terms.md).
  @Test(arguments: ["json-keys.txt", "http-api.txt"])
  func noFrozenNameCallsAFileAnImage(list: String) throws {
    let names = try sections(of: list).values.joined().flatMap(\.words)
    let wrong = names.filter { $0.contains("image") && $0 != "image_key_version" }
    #expect(wrong.isEmpty, "\(list) has \(wrong)")
  }

  @Test func theHTTPAPIKeepsItsRoutesParametersAndKeys() throws {
    let api = APIDocument(try text("Sources/Roles/WebServer/Page/openapi.yaml"))
    for (name, promised) in try sections(of: "http-api.txt") {
      let part = try #require(api.parts[name], "\(name) is gone")
      let missing = Set(promised.flatMap(\.words)).subtracting(api.names(in: part))
      #expect(missing.isEmpty, "\(name) has lost \(missing)")
    }
  }

  @Test func exitCodesKeepTheirNumbers() {
    let promised: [Base.ExitStatus: Int32] = [
      .success: 0, .someFailed: 1, .usage: 64, .badInput: 65, .notFound: 66, .unavailable: 69,
      .internalError: 70, .inputOutput: 74, .temporary: 75, .notPermitted: 77, .configuration: 78,
      .interrupted: 130,
    ]
    for (status, number) in promised { #expect(status.rawValue == number) }
  }

  /// Reads a file of Tests/Golden/names: for each `[name]`, the lines below it.
  private func sections(of file: String) throws -> [String: [String]] {
    var sections: [String: [String]] = [:]
    var name = ""
    for line in try text("Tests/Golden/names/\(file)").lines where !line.hasPrefix("#") {
      if line.hasPrefix("[") {
        name = String(line.dropFirst().dropLast())
        sections[name] = []
      } else {
        sections[name]?.append(line)
      }
    }
    try #require(sections.count > 30, "\(file) has only \(sections.count) sections")
    return sections
  }

  private func text(_ path: String) throws -> String {
    try String(contentsOfFile: "\(Self.root)/\(path)", encoding: .utf8)
  }

  private func texts(below folder: String, ending: String) throws -> [String] {
    try FileManager.default.subpathsOfDirectory(atPath: "\(Self.root)/\(folder)")
      .filter { $0.hasSuffix(ending) }.map { try text("\(folder)/\($0)") }
  }
}

/// Finds the names in openapi.yaml. It understands only the part of YAML that this file uses.
private struct APIDocument {
  /// The text of each route, such as "GET /api/cases", and of each schema, such as "Case".
  private(set) var parts: [String: String] = [:]
  /// The text that each anchor marks.
  private var anchors: [String: String] = [:]

  init(_ text: String) {
    let lines = text.lines
    var path = ""
    for (number, line) in lines.enumerated() {
      let indent = line.prefix { $0 == " " }.count
      let below = lines[(number + 1)...].prefix { $0.prefix { $0 == " " }.count > indent }
      let block = ([line] + below).joined(separator: "\n")
      let key = String(line.dropFirst(indent).prefix { $0 != ":" })
      if indent == 2 { path = key }
      if indent == 4, path == "schemas" { parts[key] = block }
      if indent == 4, path.hasPrefix("/") { parts["\(key.uppercased()) \(path)"] = block }
      for start in line.indices where line[start] == "&" {
        let name = line[start...].dropFirst().prefix(while: \.isInName)
        let value = ([String(line[name.endIndex...])] + below).joined(separator: "\n")
        anchors[String(name)] = Self.firstValue(in: value)
      }
    }
  }

  /// The keys and the names of parameters in a text, also those behind its aliases.
  func names(in text: String) -> Set<String> {
    var names: Set<String> = []
    let words = text.split { !$0.isInName && !":*\"".contains($0) }
    for (word, before) in zip(words, [""] + words) {
      if word.hasSuffix(":") || before == "name:" { names.insert(word.filter(\.isInName)) }
      if word.hasPrefix("*"), let value = anchors[String(word.dropFirst())] {
        names.formUnion(self.names(in: value))
      }
    }
    return names
  }

  /// Cuts off what follows a value in brackets.
  private static func firstValue(in text: String) -> String {
    guard let first = text.first(where: { !$0.isWhitespace }), "{[".contains(first) else {
      return text
    }
    var depth = 0
    for place in text.indices where "{[]}".contains(text[place]) {
      depth += "{[".contains(text[place]) ? 1 : -1
      if depth == 0 { return String(text[...place]) }
    }
    return text
  }
}

extension String {
  fileprivate var lines: [String] { utf8.split(separator: 10).map { String(Substring($0)) } }
  fileprivate var words: [String] { split { !$0.isInName }.map(String.init) }

  /// The literals in Swift code that get a JSON value, as in `line["key"] = .string(text)` and
  /// `["key": JSONValue(count)]`.
  fileprivate var writtenKeys: [String] {
    let pieces = utf8.split(separator: UInt8(ascii: "\"")).map { String(Substring($0)) }
    let values = ["JSONValue", ".string(", ".bool(", ".array(", ".object("]
    return zip(pieces, pieces.dropFirst()).compactMap { key, rest in
      guard let sign = ["] =", ":"].first(where: rest.hasPrefix) else { return nil }
      let value = rest.dropFirst(sign.count).drop(while: \.isWhitespace)
      return key.allSatisfy(\.isInName) && values.contains(where: value.hasPrefix) ? key : nil
    }
  }
}

extension Character {
  fileprivate var isInName: Bool { isLetter || isNumber || self == "_" || self == "-" }
}
