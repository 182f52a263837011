import Foundation
import Testing

/// The commands in a runbook. Tests run them, so that operators read only commands that work.
struct Runbook {
  private let lines: [Substring]

  init(_ name: String) throws {
    let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().deletingLastPathComponent().path
    lines = try String(contentsOfFile: "\(root)/docs/runbooks/\(name).md", encoding: .utf8)
      .split(separator: "\n", omittingEmptySubsequences: false)
  }

  /// Returns the lines of the code blocks below a heading.
  func commands(_ heading: String) throws -> [String] {
    let start = try #require(
      lines.firstIndex { $0.hasPrefix("#") && $0.hasSuffix("# \(heading)") },
      "the runbook has no heading '\(heading)'")
    var commands: [String] = []
    var isCode = false
    for line in lines[(start + 1)...] {
      let text = line.trimmingCharacters(in: .whitespaces)
      if text.hasPrefix("```") {
        isCode.toggle()
      } else if isCode {
        commands.append(text)
      } else if text.hasPrefix("#") {
        break
      }
    }
    try #require(!commands.isEmpty, "there are no commands below '\(heading)'")
    return commands
  }
}
