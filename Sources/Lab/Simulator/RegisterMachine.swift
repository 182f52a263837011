import Base
import Raft

enum RegisterInput: Hashable, Sendable {
  case read
  case write(UInt64)
  case exchange(expected: UInt64, new: UInt64)
}

enum RegisterOutput: Hashable, Sendable {
  case value(UInt64)
  case done
  /// The answer to an exchange: whether it found the expected value.
  case exchanged(Bool)
}

/// A register with the initial value 0.
struct RegisterModel: SequentialModel {
  let initial: UInt64 = 0

  func apply(
    _ input: RegisterInput, _ output: RegisterOutput?, to state: UInt64
  ) -> UInt64? {
    switch (input, output) {
    case (.read, nil): state
    case (.read, .value(let value)?): value == state ? state : nil
    case (.write(let value), nil), (.write(let value), .done?): value
    case (.exchange(let expected, let new), nil): state == expected ? new : state
    case (.exchange(let expected, let new), .exchanged(let isDone)?):
      isDone == (state == expected) ? (isDone ? new : state) : nil
    default: nil
    }
  }
}

/// A client's command for a register. Its `sequence` ensures that it takes effect once, even if it
/// is proposed twice.
struct RegisterCommand: Hashable, Sendable {
  var client: UInt64
  var sequence: UInt64
  var register: UInt64
  var input: RegisterInput

  func encoded() -> [UInt8] {
    let (kind, first, second): (UInt64, UInt64, UInt64) =
      switch input {
      case .read: (0, 0, 0)
      case .write(let value): (1, value, 0)
      case .exchange(let expected, let new): (2, expected, new)
      }
    var bytes: [UInt8] = []
    for number in [client, sequence, register, kind, first, second] {
      bytes.append(bigEndian: number)
    }
    return bytes
  }
}

extension RegisterCommand {
  init?(decoding bytes: [UInt8]) {
    let numbers = stride(from: 0, to: 48, by: 8).compactMap { UInt64(bigEndian: bytes, at: $0) }
    guard numbers.count == 6, bytes.count == 48 else { return nil }
    client = numbers[0]
    sequence = numbers[1]
    register = numbers[2]
    switch numbers[3] {
    case 1: input = .write(numbers[4])
    case 2: input = .exchange(expected: numbers[4], new: numbers[5])
    default: return nil
    }
  }
}

/// The state machine of a simulated data node.
struct RegisterMachine: Equatable, Sendable {
  /// The last applied entry and the membership.
  var base: LogBase
  private(set) var registers: [UInt64: UInt64] = [:]
  /// The last command of each client and its output.
  private(set) var answers: [UInt64: (sequence: UInt64, output: RegisterOutput)] = [:]
  /// A hash of all applied entries in order.
  private(set) var hash: UInt64 = 14_695_981_039_346_656_037

  init(base: LogBase) { self.base = base }

  static func == (left: Self, right: Self) -> Bool {
    left.base == right.base && left.hash == right.hash && left.registers == right.registers
  }

  func value(of register: UInt64) -> UInt64 { registers[register] ?? 0 }

  /// Applies a log entry. Returns the output of its command, or nil if it has no command or an
  /// outdated one.
  ///
  /// - Parameter isWrong: whether to simulate a bug by falsifying the hash of the state.
  mutating func apply(_ entry: Entry, isWrong: Bool = false) -> RegisterOutput? {
    if isWrong { mix(1) }
    base.position = Position(term: entry.term, index: base.position.index + 1)
    mix(entry.term)
    switch entry.payload {
    case .nothing: return nil
    case .membership(let membership):
      base.membership = membership
      return nil
    case .command(let bytes):
      for byte in bytes { mix(UInt64(byte)) }
      guard let command = RegisterCommand(decoding: bytes) else {
        preconditionFailure("an unknown command of \(bytes.count) bytes")
      }
      return apply(command)
    }
  }

  private mutating func apply(_ command: RegisterCommand) -> RegisterOutput? {
    if let last = answers[command.client], last.sequence >= command.sequence {
      return last.sequence == command.sequence ? last.output : nil
    }
    let output: RegisterOutput
    switch command.input {
    case .read: return nil
    case .write(let value):
      registers[command.register] = value
      output = .done
    case .exchange(let expected, let new):
      let matches = value(of: command.register) == expected
      if matches { registers[command.register] = new }
      output = .exchanged(matches)
    }
    answers[command.client] = (command.sequence, output)
    return output
  }

  private mutating func mix(_ value: UInt64) { hash = (hash ^ value) &* 1_099_511_628_211 }
}
