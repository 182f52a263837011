import Base
import DaemonSupport
import Glibc
import RPC

/// The lines of a recovery sheet from standard input.
package struct TypedSheet: Sendable {
  /// The reason why the sheet's file stays on the server.
  package enum Refusal: Error, Equatable, CustomStringConvertible, ExitStatusConvertible {
    case notTyped
    case unreadable(RecoveryKey.Failure)
    case otherKey

    package var description: String {
      let reason =
        switch self {
        case .notTyped:
          "type the six lines at a terminal, from your own copy; a file, a pipe or a pasted sheet"
            + " proves no such copy"
        case .unreadable(let failure): "\(failure)"
        case .otherKey: "your copy has another key than the sheet on this server"
        }
      return "\(reason); nothing was deleted"
    }

    package var exitStatus: ExitStatus { self == .notTyped ? .usage : .badInput }
  }

  package static let maximumBytes = 16 << 10
  package static let prompt = "type the six lines of a sheet, one after the other"
  /// The most lines after which the end of a sheet is looked for. It bounds the work.
  private static let maximumLines = 200
  package static var hasTerminal: Bool { isatty(STDIN_FILENO) == 1 }

  package let text: SecretBytes
  /// Whether a person has typed the lines. Any other input may come from the sheet's own file.
  let isByHand: Bool

  init(_ text: [UInt8], isFromTerminal: Bool) {
    self.text = SecretBytes(text)
    isByHand = isFromTerminal && !text.contains(RecoveryKey.title.utf8)
  }

  /// Reads standard input, and blocks. Stops after the key's last line, because another sheet may
  /// follow.
  package static func read() -> TypedSheet {
    var text: [UInt8] = []
    text.reserveCapacity(maximumBytes)
    defer { zero(&text) }
    var lineEnds = 0
    var typedCount = 0
    // Pasted lines arrive together. They may come from the screen on which `init` printed them.
    var hasPaused = false
    var byte: UInt8 = 0
    var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    while text.count < maximumBytes, !Task.isCancelled {
      if poll(&input, 1, 200) <= 0 { continue }
      guard Glibc.read(STDIN_FILENO, &byte, 1) == 1 else { break }
      text.append(byte)
      guard byte == 10, lineEnds < maximumLines else { continue }
      lineEnds += 1
      let isWaiting = poll(&input, 1, 0) == 0
      let lines = SheetLines(text)
      if lines.isFinished { break }
      if lines.typedCount > typedCount, isWaiting { hasPaused = true }
      typedCount = lines.typedCount
    }
    return TypedSheet(text, isFromTerminal: hasTerminal && hasPaused)
  }
}

extension KeyControlConfiguration {
  /// Deletes the recovery sheet in the state folder, because a person has typed its key from
  /// another copy. Throws and deletes nothing if the input does not prove such a copy.
  package func deleteSheet(provenBy typed: TypedSheet) throws {
    guard typed.isByHand else { throw TypedSheet.Refusal.notTyped }
    var stored = try Runtime.disk.read(sheetPath, maximumBytes: TypedSheet.maximumBytes)
    var copy = typed.text.withBytes { Array($0) }
    defer {
      zero(&stored)
      zero(&copy)
    }
    let isSame: Bool
    do throws(RecoveryKey.Failure) {
      let own = try RecoveryKey(sheets: [(sheetPath, stored)])
      isSame = try own.rootKey.secret == RecoveryKey(sheets: [("your copy", copy)]).rootKey.secret
    } catch { throw TypedSheet.Refusal.unreadable(error) }
    guard isSame else { throw TypedSheet.Refusal.otherKey }
    try Runtime.disk.removeDurably(sheetPath)
  }
}
