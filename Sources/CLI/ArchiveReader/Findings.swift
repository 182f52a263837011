import Base
import Terminal

/// Reports the progress and the problems of a restore or a check, and counts them.
package final class Findings {
  package let output: Output
  package let progress: ProgressLine
  package private(set) var problems = 0
  package var files = 0
  package var lostFiles = 0
  /// The number of files that did not open while a source could not be read. They may be intact.
  package var unreadFiles = 0
  /// The names of the sources that could not be read, wholly or in part.
  package private(set) var unreadSources: Set<String> = []

  package init(_ output: Output) {
    self.output = output
    progress = ProgressLine(output)
  }

  /// Counts a problem, and prints it as text or as a line of JSON.
  ///
  /// - Parameters:
  ///   - problem: the message.
  ///   - facts: further members of the line of JSON.
  package func report(_ problem: String, _ facts: KeyValuePairs<String, JSONValue> = [:]) {
    problems += 1
    progress.end()
    var line: JSONObject = ["type": "problem", "problem": .string(problem)]
    for (key, value) in facts { line[key] = value }
    output.emit(line)
    output.print(output.styled(printable(problem), .red))
  }

  /// Reports once for each source that it cannot be read.
  func reportUnread(_ source: String, _ error: any Error) {
    guard unreadSources.insert(source).inserted else { return }
    report("a source cannot be read: \(error)", ["source": .string(source)])
  }

  /// Prints a message that does not count as a problem, and so does not change the exit code.
  package func remark(_ text: String, _ facts: KeyValuePairs<String, JSONValue> = [:]) {
    progress.end()
    var line: JSONObject = ["type": "remark", "remark": .string(text)]
    for (key, value) in facts { line[key] = value }
    output.emit(line)
    output.print(printable(text))
  }
}
