import Foundation

/// Checks that what documents refer to exists.
struct DocumentRules {
  /// Paths of all files and folders, relative to the root of the repository.
  private let paths: Set<String>
  private let names: Set<String>
  /// The anchors of each document.
  private let anchors: [String: Set<String>]

  init(paths: [String], documents: [SourceFile]) {
    var all: Set<String> = []
    for path in paths {
      let parts = path.split(separator: "/")
      for count in 1...max(parts.count, 1) {
        all.insert(parts.prefix(count).joined(separator: "/"))
      }
    }
    self.paths = all
    names = Set(paths.map { ($0 as NSString).lastPathComponent })
    anchors = Dictionary(
      documents.map { ($0.path, Self.anchors(of: $0)) }, uniquingKeysWith: { first, _ in first })
  }

  func problems(in document: SourceFile) -> [Problem] {
    Self.text(of: document).flatMap { line, text in
      let links =
        Self.parts(of: text, from: "](", to: ")") + Self.parts(of: text, from: "src=\"", to: "\"")
      return links.compactMap { linkProblem($0, line, document) }
        + Self.parts(of: text, from: "`", to: "`").compactMap { nameProblem($0, line, document) }
    }
  }

  /// Comments and messages refer to documents by their path from the root.
  func documentProblems(in file: SourceFile) -> [Problem] {
    file.lines.enumerated().flatMap { index, line -> [Problem] in
      guard line.has("docs/") else { return [] }
      return line.split { !($0.isLetter || $0.isNumber || "/-_.#".contains($0)) }
        .map { $0.hasSuffix(".") ? $0.dropLast() : $0 }
        .filter { $0.hasPrefix("docs/") && !exists($0) }
        .map { file.problem(index + 1, "there is no \($0): name an existing document or heading") }
    }
  }

  /// False only for a missing document or heading. A reference is "PATH" or "PATH#ANCHOR".
  private func exists(_ reference: Substring) -> Bool {
    let parts = reference.split(separator: "#").map(String.init)
    guard parts[0].hasSuffix(".md") else { return true }
    guard let known = anchors[parts[0]] else { return false }
    return parts.dropFirst().allSatisfy(known.contains)
  }

  private func linkProblem(_ link: Substring, _ line: Int, _ document: SourceFile) -> Problem? {
    guard !link.contains("://"), !link.hasPrefix("mailto:") else { return nil }
    let parts = link.split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false)
    let path = parts[0].isEmpty ? document.path : resolve(parts[0], from: document.path)
    guard path.isEmpty || paths.contains(path) else {
      return document.problem(line, "the link leads to \(path), which does not exist: correct it")
    }
    guard parts.count == 2, let known = anchors[path], !known.contains(String(parts[1])) else {
      return nil
    }
    return document.problem(line, "\(path) has no heading #\(parts[1]): correct the link")
  }

  private func resolve(_ link: Substring, from document: String) -> String {
    var parts = document.split(separator: "/").dropLast().map(String.init)
    for part in link.split(separator: "/") where part != "." {
      if part == ".." { _ = parts.popLast() } else { parts.append(String(part)) }
    }
    return parts.joined(separator: "/")
  }

  /// Checks names of files of this repository, not those that programs write or read elsewhere.
  private func nameProblem(_ code: Substring, _ line: Int, _ document: SourceFile) -> Problem? {
    let isName = code.allSatisfy { $0.isLetter || $0.isNumber || "/-_.+".contains($0) }
    // NAME stands for any name.
    guard isName, !code.hasPrefix("/"), !code.hasPrefix("."), !code.contains("NAME") else {
      return nil
    }
    let name = code.hasSuffix("/") ? String(code.dropLast()) : String(code)
    let top = name.prefix { $0 != "/" }
    let isPath = name.contains("/") && paths.contains(String(top))
    let isSource = ["c", "cc", "h", "proto", "py", "sh", "swift"].contains(
      (name as NSString).pathExtension)
    guard isPath || isSource else { return nil }
    let exists =
      paths.contains(name) || paths.contains(resolve(name[...], from: document.path))
      || !isPath && paths.contains { $0.hasSuffix("/" + name) }
    return exists
      ? nil : document.problem(line, "there is no file \(name): name an existing one")
  }

  /// The lines outside of code blocks, with their numbers.
  private static func text(of document: SourceFile) -> [(line: Int, text: Substring)] {
    var isCode = false
    return document.lines.enumerated().compactMap { index, text in
      if text.hasPrefix("```") {
        isCode.toggle()
        return nil
      }
      return isCode ? nil : (index + 1, text)
    }
  }

  private static func parts(of text: Substring, from start: String, to end: String) -> [Substring] {
    var parts: [Substring] = []
    var rest = text
    while rest.has(start), let opening = rest.firstRange(of: start) {
      rest = rest[opening.upperBound...]
      guard let closing = rest.firstRange(of: end) else { break }
      parts.append(rest[..<closing.lowerBound])
      rest = rest[closing.upperBound...]
    }
    return parts
  }

  /// Headings become anchors as on GitHub.
  private static func anchors(of document: SourceFile) -> Set<String> {
    var anchors: Set<String> = []
    for (_, text) in Self.text(of: document) where text.hasPrefix("#") {
      let heading = text.drop { $0 == "#" }.trimmingPrefix(" ").lowercased()
      let anchor = heading.filter { $0.isLetter || $0.isNumber || " -_".contains($0) }
        .replacing(" ", with: "-")
      var unique = anchor
      var count = 0
      while !anchors.insert(unique).inserted {
        count += 1
        unique = "\(anchor)-\(count)"
      }
    }
    return anchors
  }
}
