import Logging
import Terminal

/// Prints log entries as messages of the command: warnings, and with `--verbose` debug entries.
package struct WarningLog: LogHandler {
  package var logLevel: Logger.Level
  package var metadata: Logger.Metadata = [:]
  package let output: Output

  package static func logger(output: Output, verbose: Bool) -> Logger {
    Logger(label: "sfmedir") { _ in
      WarningLog(logLevel: verbose ? .debug : .warning, output: output)
    }
  }

  package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  package func log(event: LogEvent) {
    var line = "sfmedir: \(event.level): \(event.message)"
    let all = metadata.merging(event.metadata ?? [:]) { $1 }
    for (key, value) in all.sorted(by: { $0.key < $1.key }) { line += " \(key)=\(value)" }
    output.remark(printable(line))
  }
}
