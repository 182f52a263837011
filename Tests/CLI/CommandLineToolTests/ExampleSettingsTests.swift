import Foundation
import TestScheduling
import Testing

@Suite(.computes) struct ExampleSettingsTests {
  private let root = URL(filePath: #filePath).deletingLastPathComponent().path + "/../../.."
  private let examplesOfTraining = ["coordinator.toml", "participant.toml"]

  @Test func theExamplesShowTheSettingsThatTheProgramsRead() throws {
    let shown = Set(try settingsOfExamples().flatMap { $0.split(separator: ".") })
    let read = try keysInSources()
    #expect(read.subtracting(shown) == [], "add these to cluster/config")
    // The parser has two names in constants, and derives two from other keys.
    #expect(
      shown.subtracting(read) == [
        "seal_key_file", "seal_key_command", "image_owner_node", "image_user_node",
      ])
  }

  /// Keys with their tables, such as "audit.enabled". A key of several daemons counts once.
  private func settingsOfExamples() throws -> Set<String> {
    let folder = "\(root)/cluster/config"
    let tableLine = /#?\[+([a-z0-9_.]+)\]/
    let settingLine = /#?([a-z0-9_]+) =/
    var settings: Set<String> = []
    for name in try FileManager.default.contentsOfDirectory(atPath: folder)
    where name.hasSuffix(".toml") && !examplesOfTraining.contains(name) {
      let text = try String(contentsOfFile: "\(folder)/\(name)", encoding: .utf8)
      var table = ""
      for line in text.split(separator: "\n") {
        if let match = line.prefixMatch(of: tableLine) { table = "\(match.1)." }
        if let match = line.prefixMatch(of: settingLine) { settings.insert("\(table)\(match.1)") }
      }
    }
    return settings
  }

  /// The names of keys and tables in calls such as `try file.integer("undo_days")`.
  private func keysInSources() throws -> Set<Substring> {
    let call = /(?:try |file\.|table\.)[\w.]+\(\s*"([a-z0-9_]+)"/
    let types = ["File", "Table", "Section"].map { Data("Configuration\($0)".utf8) }
    var keys: Set<Substring> = []
    for path in try FileManager.default.subpathsOfDirectory(atPath: "\(root)/Sources")
    where path.hasSuffix(".swift") && !path.hasPrefix("Learning/") {
      let source = try Data(contentsOf: URL(filePath: "\(root)/Sources/\(path)"))
      guard types.contains(where: { source.range(of: $0) != nil }) else { continue }
      keys.formUnion(String(decoding: source, as: UTF8.self).matches(of: call).map(\.1))
    }
    return keys
  }
}
