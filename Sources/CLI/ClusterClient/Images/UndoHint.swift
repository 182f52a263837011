import Base
import Terminal

extension Output {
  /// Prints the `sfmedir undo` line that takes back the changes of a command.
  package func printUndo(of command: CommandID) {
    print("to take this back: sfmedir undo \(command.bytes.shortID)")
  }
}
