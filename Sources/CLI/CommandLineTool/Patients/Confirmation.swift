import ArgumentParser
import Glibc
import Terminal

/// The question that a person at a terminal answers after seeing whom an act concerns.
struct Confirmation: ParsableArguments, Sendable {
  @Flag(help: "Do not ask at a terminal.") var yes = false

  var asks: Bool { !yes && isatty(STDIN_FILENO) == 1 }

  /// Throws unless the person agrees. Scripts are not asked.
  ///
  /// - Parameter action: the end of "type 'yes' to".
  func ask(_ action: String, _ output: Output) throws {
    guard asks, !output.json else { return }
    output.remark("type 'yes' to \(action)")
    let answer = readLine()
    try Task.checkCancellation()
    guard answer == "yes" else {
      throw CommandFailure(.interrupted, "nothing was changed", code: "NOT_CONFIRMED")
    }
  }
}
