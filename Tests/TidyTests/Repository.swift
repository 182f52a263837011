import Foundation

/// The repository that contains this test.
enum Repository {
  static let root = URL(filePath: #filePath).resolvingSymlinksInPath().deletingLastPathComponent()
    .deletingLastPathComponent().deletingLastPathComponent()

  /// Programs write folders beside these, for example results of benchmarks.
  private static let folders = [
    ".ci", "Clients", "Models", "Protos", "Sources", "Tests", "cluster", "docs",
  ]

  /// The paths of all files, relative to the root.
  static let paths: [String] = {
    let entries = (try? FileManager.default.contentsOfDirectory(atPath: root.path)) ?? []
    return entries.filter { !isFolder($0) }.sorted() + folders.flatMap(files(below:))
  }()

  static let sources: [SourceFile] = paths.compactMap { path in
    guard let language = Language(path: path),
      let bytes = FileManager.default.contents(atPath: root.path + "/" + path)
    else { return nil }
    return SourceFile(path, String(decoding: bytes, as: UTF8.self), language)
  }

  private static func files(below folder: String) -> [String] {
    let names = FileManager.default.enumerator(atPath: root.path + "/" + folder)
    let paths = (names?.compactMap { $0 as? String } ?? []).filter { name in
      !name.split(separator: "/").contains { $0 == "__pycache__" || $0.hasPrefix(".build") }
    }
    return paths.map { folder + "/" + $0 }.filter { !isFolder($0) }.sorted()
  }

  private static func isFolder(_ path: String) -> Bool {
    var isFolder: ObjCBool = false
    return FileManager.default.fileExists(atPath: root.path + "/" + path, isDirectory: &isFolder)
      && isFolder.boolValue
  }
}

enum Language: Sendable {
  case swift, c, python, shell, proto, markdown
  /// Configuration, scenarios, the Makefile.
  case other

  /// Nil if the file is not text.
  init?(path: String) {
    switch (path as NSString).pathExtension {
    case "swift": self = .swift
    case "c", "h", "cc", "cpp", "hpp": self = .c
    case "py": self = .python
    case "sh": self = .shell
    case "proto": self = .proto
    case "md": self = .markdown
    case "json", "scenario", "svg", "toml", "txt": self = .other
    case "" where path == ".ci/run": self = .shell
    case "" where path == "Makefile": self = .other
    default: return nil
    }
  }

  /// Whether the limits for the layout of code apply.
  var isCode: Bool { [.swift, .c, .python, .shell].contains(self) }
}

struct SourceFile: Sendable {
  let path: String
  let language: Language
  let lines: [Substring]
  /// Empty if the language is neither Swift nor C.
  let tokens: [Token]

  init(_ path: String, _ text: String, _ language: Language) {
    self.path = path
    self.language = language
    var lines = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      .map { Substring($0) }
    if lines.last == "" { lines.removeLast() }
    self.lines = lines
    tokens = language == .swift || language == .c ? Lexer.tokens(of: text, language) : []
  }

  /// Generated files are exempt from the limits of length and from the search for unused names.
  var isGenerated: Bool {
    path[...].has(".pb-c.") || path.hasSuffix("Wire/registry.c")
      || path[...].has("Messages/Generated/")
  }

  func problem(_ line: Int, _ text: String) -> Problem {
    Problem(path: path, line: line, text: text)
  }
}

extension Substring {
  /// Searches bytes. `contains` compares characters, which is too slow for every line.
  func has(_ part: String) -> Bool {
    var text = self
    var part = part
    return text.withUTF8 { bytes in
      part.withUTF8 { wanted in
        bytes.indices.contains { bytes[$0] == wanted[0] && bytes[$0...].starts(with: wanted) }
      }
    }
  }
}

/// A place that breaks a rule.
struct Problem: Equatable, Sendable, CustomStringConvertible {
  let path: String
  let line: Int
  /// What is wrong and what to do.
  let text: String

  var description: String { "\(path):\(line): \(text)" }
}
