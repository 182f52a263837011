import ArchiveReader
import ArgumentParser
import Base
import Glibc
import MasterState
import Terminal

struct CheckCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "check",
    abstract: "Prove that the recovery sheet restores every file.",
    discussion: """
      Verifies all bytes on the slaves, and opens each file in memory. It names damage by patient \
      and series. Damage in bytes that nothing uses any more, as after a repair, is only a remark.

      \(ArchiveOptions.help)

      EXAMPLE
        sfmedir check slaves/* --key recovery-sheet.txt
        sfmedir check scs-*.toml --key - --part 3/12

      \(ArchiveOptions.resultHelp)
      """)

  @OptionGroup var options: ArchiveOptions
  @OptionGroup var buckets: StoreOptions
  @Option(help: ArgumentHelp("Check only one of several equal parts.", valueName: "n/total"))
  var part: String?
  @Option(
    help: ArgumentHelp(
      "A folder with room for twice the masters' state (default: ~/.cache/sfmedir).",
      valueName: "folder"))
  var work: String?
  @OptionGroup var outputOptions: OutputOptions

  var waitsForEvents: Bool { true }

  func validate() throws {
    if let part, ArchivePart(part) == nil {
      throw ValidationError("--part must be like 3/12, not '\(part)'")
    }
  }

  /// The work folder of this check. The same sources get the same folder, so that a second run
  /// continues.
  private var workFolder: String {
    func variable(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }
    let cache = variable("XDG_CACHE_HOME") ?? (variable("HOME") ?? ".") + "/.cache"
    let sources = options.slaves.map(\.absolutePath).sorted() + [part ?? ""]
    let digest = sha256(Array(sources.joined(separator: "\n").utf8))
    return "\(work ?? cache + "/sfmedir")/check-\(digest.hex.prefix(16))"
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    try await ArchiveOptions.reporting {
      let findings = Findings(output)
      defer { findings.progress.end() }
      let archive = try Archive(
        options.sources(buckets), key: options.recoveryKey(output), before: nil,
        workFolder: workFolder,
        findings: findings, isCheck: true)
      let chosen = part.flatMap { ArchivePart($0) }
      try await ArchiveCheck(archive, archive.buildState(of: chosen), part: chosen).run()
      let text =
        "read \(Units.bytes(archive.readBytes)), and opened \(Units.count(findings.files, "file"))"
      return try archive.finish(saying: [
        (part.map { "part \($0): " } ?? "") + text + (findings.problems == 0 ? "; no damage" : "")
      ])
    }
  }
}
