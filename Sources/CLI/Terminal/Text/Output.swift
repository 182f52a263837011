import Base
import Glibc

/// Writes a command's output: results to standard output; messages, progress and errors to standard
/// error.
package struct Output: Sendable {
  /// The colour or weight of a text on a terminal.
  package enum Style: Sendable { case plain, bold, dim, red, green, yellow }

  package let json: Bool
  package let errorIsTerminal: Bool
  private let outputHasColours: Bool
  private let errorHasColours: Bool
  /// The state of the "still working" messages, which all copies of this value share.
  let idleMessages = IdleMessages()

  package init(json: Bool) {
    self.json = json
    errorIsTerminal = isatty(STDERR_FILENO) == 1
    outputHasColours = Self.wantsColours(descriptor: STDOUT_FILENO)
    errorHasColours = Self.wantsColours(descriptor: STDERR_FILENO)
  }

  private static func wantsColours(descriptor: Int32) -> Bool {
    guard isatty(descriptor) == 1 else { return false }
    if let forbidden = getenv("NO_COLOR"), forbidden.pointee != 0 { return false }
    guard let terminal = getenv("TERM") else { return false }
    return String(cString: terminal) != "dumb"
  }

  // MARK: Results

  /// Prints a result as JSON; does nothing without `--json`.
  package func emit(_ object: @autoclosure () -> JSONObject) {
    if json { write(object().line + "\n", to: STDOUT_FILENO) }
  }

  /// Prints a result as text; does nothing with `--json`.
  package func print(_ line: String = "") {
    if !json { write(line + "\n", to: STDOUT_FILENO) }
  }

  package func print(_ table: Table) {
    for (index, line) in table.lines(width: Self.width(of: STDOUT_FILENO)).enumerated() {
      print(index == 0 ? styled(line, .bold) : line)
    }
  }

  package func styled(_ text: String, _ style: Style) -> String {
    outputHasColours ? Self.coloured(text, style) : text
  }

  // MARK: Remarks

  /// Prints a message on standard error; does nothing with `--json`.
  package func remark(_ line: String) {
    if !json { write(line + "\n", to: STDERR_FILENO) }
  }

  /// Reports why the command failed; with `--json` as one object.
  package func fail(_ failure: CommandFailure) {
    if json {
      var object: JSONObject = ["type": "error"]
      failure.add(to: &object)
      object["exit_status"] = JSONValue(failure.status.rawValue)
      write(object.line + "\n", to: STDERR_FILENO)
      return
    }
    writeMessage(of: failure, after: "sfmedir:")
    writeAdvice(of: failure)
  }

  /// Prints the failures of single items on standard error, and equal advice only once. Does
  /// nothing with `--json`, because each item then has its own line.
  package func fail(items failures: [CommandFailure]) {
    guard !json else { return }
    for failure in failures { writeMessage(of: failure, after: "failed:") }
    var printed: Set<String> = []
    for failure in failures where printed.insert(failure.advice).inserted {
      writeAdvice(of: failure)
    }
  }

  private func writeMessage(of failure: CommandFailure, after heading: String) {
    let heading = errorHasColours ? Self.coloured(heading, .red) : heading
    // A message may contain lines of a log.
    let lines = failure.message.split(separator: "\n").map { printable(String($0)) }
    write("\(heading) \(lines.joined(separator: "\n"))\n", to: STDERR_FILENO)
  }

  private func writeAdvice(of failure: CommandFailure) {
    if !failure.advice.isEmpty { write("  \(printable(failure.advice))\n", to: STDERR_FILENO) }
  }

  /// Draws a progress line on standard error's terminal, over the previous one.
  package func drawProgress(_ line: String) {
    idleMessages.noteProgress(true)
    write(Self.erasure + line.prefix(max(0, terminalWidth - 1)), to: STDERR_FILENO)
  }

  package func eraseProgress() {
    idleMessages.noteProgress(false)
    write(Self.erasure, to: STDERR_FILENO)
  }

  private static let erasure = "\r\u{1B}[K"

  /// Columns of the terminal behind standard error.
  var terminalWidth: Int { Self.width(of: STDERR_FILENO) ?? 80 }

  /// Columns of the terminal behind the descriptor; nil if it is not a terminal.
  private static func width(of descriptor: Int32) -> Int? {
    var size = winsize()
    guard ioctl(descriptor, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else { return nil }
    return Int(size.ws_col)
  }

  static func coloured(_ text: String, _ style: Style) -> String {
    let code =
      switch style {
      case .plain: "0"
      case .bold: "1"
      case .dim: "2"
      case .red: "31"
      case .green: "32"
      case .yellow: "33"
      }
    return "\u{1B}[\(code)m\(text)\u{1B}[0m"
  }

  private func write(_ text: String, to descriptor: Int32) {
    idleMessages.noteOutput()
    let bytes = Array(text.utf8)
    do {
      try writeAll(bytes, to: descriptor, path: descriptor == STDOUT_FILENO ? "output" : "errors")
    } catch {
      // Losing standard error is no reason to stop. After a signal the command cleans up and ends
      // by itself, even if the reader of standard output is gone (a closed terminal, or Ctrl-C in
      // 'sfmedir ... | tee').
      if descriptor == STDERR_FILENO || Interruption.happened { return }
      // A reader may close the pipe early ('sfmedir ls | head'): exit silently. Report other
      // errors, such as a full disk.
      if error.code == EPIPE { exit(128 + SIGPIPE) }
      write("sfmedir: \(error)\n", to: STDERR_FILENO)
      exit(ExitStatus.inputOutput.rawValue)
    }
  }
}

extension Output {
  package func warnOfDebugBuild() {
    if Build.kind != "release" {
      remark("this is a debug build; its figures are not representative")
    }
  }
}
