import Dicom

@testable import DicomNetwork

/// The fuzz target "dicom-network": PDUs, associations and commands, on both sides.
enum NetworkFuzz {
  private static let syntax = Syntax(DicomUID.secondaryCapture)
  private static let request = Negotiation(from: "CT", to: "SFMEDIR", proposing: [syntax])
  private static let find = Command(.find, syntax)

  /// Returns whether the peer's bytes hold a command. Traps if the size of reads changes anything.
  static func accepts(_ input: [UInt8]) -> Bool {
    let actions = run(input, pieceBytes: max(1, input.count))
    precondition(run(input, pieceBytes: 61) == actions, "small reads give other actions")
    for case .write(let unit) in actions { _ = unit.encoded }
    return actions.contains { if case .deliver(.command) = $0 { true } else { false } }
  }

  /// Accepts and answers everything. If the input starts with an answer, this side has called.
  private static func run(_ input: [UInt8], pieceBytes: Int) -> [UpperLayer.Action] {
    var machine = UpperLayer()
    var actions = input.first == 1 ? [] : machine.step(.request(request))
    for start in stride(from: 0, to: input.count, by: pieceBytes) {
      machine.receive(input[start...].prefix(pieceBytes))
      while case let step = machine.step(.next), let last = step.last {
        actions += step
        switch last {
        case .close: return actions
        case .deliver(.requested): actions += machine.step(.accept { $1.first })
        case .deliver(.accepted): actions += machine.step(.send(find))
        case .deliver(.command(let command)) where command.status(answering: find) == .success:
          actions += machine.step(.release)
        case .deliver(.command(let command)) where command.operation != nil:
          actions += machine.step(.send(command.response(.success)))
        default: break
        }
      }
    }
    return actions
  }

  static var seeds: [[UInt8]] {
    func message(_ bytes: [UInt8], isCommand: Bool) -> PDU {
      let halves = [bytes[..<2], bytes[2...]].enumerated()
      return .data(
        halves.map { .init(context: 1, isCommand: isCommand, isLast: $0 > 0, bytes: $1) })
    }
    func command(_ value: Command) -> PDU {
      message(value.fields.encodedCommand(), isCommand: true)
    }
    let store = command(Command(.store, syntax, [.affectedInstance: "1.2.3"]))
    let dialogues: [[PDU]] = [
      [.request(request), store, message([1, 2, 3, 4], isCommand: false), .releaseRequest],
      [.request(request), command(Command(.echo, syntax)), .abort],
      [.accept(request), command(find.response(.success)), .releaseReply],
    ]
    return dialogues.map { $0.flatMap(\.encoded) }
  }
}
