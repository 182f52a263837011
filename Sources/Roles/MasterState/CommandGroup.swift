import Base
import Messages

/// The encoding of several commands as one log entry, whose changes share a block of the journal
/// (docs/formats/replicated-log.md#groups).
package enum CommandGroup {
  /// The cluster level from which the log has groups.
  package static let level: UInt32 = 2
  /// The most bytes of the commands in one group. An erasure copies the other facts of a block, so
  /// blocks must stay small.
  package static let maximumBytes = BlockWriter.smallPartBytes
  /// The first byte of a group. No protobuf message begins with it.
  private static let marker: UInt8 = 0

  /// Returns the log entry for these encoded commands. A single command is its own entry.
  package static func encode(_ commands: [[UInt8]]) -> [UInt8] {
    if commands.count == 1 { return commands[0] }
    return commands.reduce(into: [marker]) { group, command in
      group.append(bigEndian: UInt32(command.count))
      group += command
    }
  }

  /// Returns the commands of a log entry. Returns nil unless the entry is a group whose commands
  /// all may share it.
  package static func decode(_ entry: [UInt8]) -> [LogCommand]? {
    guard entry.first == marker else { return nil }
    var commands: [LogCommand] = []
    var start = 1
    while start < entry.count {
      guard let size = UInt32(bigEndian: entry, at: start), size <= entry.count - start - 4,
        let command = try? LogCommand(decoding: Array(entry[(start + 4)...].prefix(Int(size)))),
        command.mayShareEntry
      else { return nil }
      commands.append(command)
      start += 4 + Int(size)
    }
    return commands.count > 1 ? commands : nil
  }
}

extension LogCommand {
  /// Whether the command may be in a ``CommandGroup``. Followers verify the commands that destroy
  /// data one by one, and other commands read the blocks of earlier ones.
  package var mayShareEntry: Bool {
    switch command {
    case .beginUpload, .commitRows, .setQuota: true
    case .commitUpload(let upload): upload.replaces.isEmpty
    default: false
    }
  }
}
