import Base
import Dicom
import TestScheduling
import Testing

@testable import DicomNetwork

@Suite(.calls) struct UpperLayerTests {
  private static let syntax = Syntax(DicomUID.secondaryCapture)
  private static let request = Negotiation(from: "CT", to: "SFMEDIR", proposing: [syntax])
  private static let opening = PDU.request(request).encoded
  private static let store = fragment(
    Command(.store, syntax).fields.encodedCommand(), command: true)
  private static let dialogue: [UInt8] = [
    opening, store, fragment([1, 2], last: false), fragment([], last: false), fragment([3, 4]),
    PDU.releaseRequest.encoded,
  ].flatMap { $0 }

  private static func fragment(
    _ bytes: [UInt8], context: UInt8 = 1, command: Bool = false, last: Bool = true
  ) -> [UInt8] {
    PDU.data([.init(context: context, isCommand: command, isLast: last, bytes: bytes[...])]).encoded
  }

  /// Accepts everything, and returns the actions up to the end.
  private func serve(_ input: [UInt8], pieceBytes: Int = 1 << 20) -> [UpperLayer.Action] {
    var machine = UpperLayer()
    var actions = [UpperLayer.Action]()
    for start in stride(from: 0, to: input.count, by: pieceBytes) {
      machine.receive(input[start...].prefix(pieceBytes))
      while case let step = machine.step(.next), let last = step.last {
        actions += step
        if case .close = last { return actions }
        if case .deliver(.requested) = last { actions += machine.step(.accept { $1.first }) }
      }
    }
    return actions
  }

  @Test func theFuzzerStartsFromValidInputs() {
    for (index, seed) in NetworkFuzz.seeds.enumerated() {
      #expect(NetworkFuzz.accepts(seed), "\(index)")
    }
  }

  @Test func piecesOfAnySizeGiveTheSameMessages() {
    let actions = serve(Self.dialogue)
    #expect(actions.first == .deliver(.requested(Self.request)))
    let end: [UpperLayer.Action] = [
      .deliver(.data([1, 2], isLast: false)), .deliver(.data([3, 4], isLast: true)),
      .write(.releaseReply), .close(.released),
    ]
    #expect(Array(actions.suffix(4)) == end)
    for size in [1, 5, 77] { #expect(serve(Self.dialogue, pieceBytes: size) == actions) }
  }

  @Test func hostilePDUsAbortTheAssociation() {
    var tiny = Self.request
    var twice = Self.request
    tiny.maximumBytes = 6
    twice.contexts += twice.contexts
    let endless = Self.fragment(.init(repeating: 0, count: 9000), command: true, last: false)
    let cases: [([[UInt8]], String)] = [
      ([Array("GET / HTTP/1.1".utf8)], "data that are not DICOM"),
      ([[0x16, 3, 1, 0, 0, 0]], "TLS to a port without TLS"),
      ([[1, 0, 255, 255, 255, 255]], "a PDU of 4294967295 bytes"),
      ([[1, 0, 0, 0, 0, 0]], "a PDU with wrong lengths"),
      ([PDU.request(tiny).encoded], "a maximum PDU length of 6 bytes"),
      ([PDU.request(twice).encoded], "two presentation contexts with one number"),
      ([Self.store], "a PDU out of order"),
      ([Self.opening, Self.opening], "a PDU out of order"),
      ([Self.opening, [4, 0, 0, 0, 0, 5, 0, 0, 0, 1, 1]], "a PDU with wrong lengths"),
      ([Self.opening, Self.fragment([1, 2])], "fragments out of order"),
      ([Self.opening, Self.store, Self.store], "fragments out of order"),
      ([Self.opening, endless, endless], "a huge command"),
      (
        [Self.opening, Self.fragment([], context: 3)],
        "data for a presentation context that was not accepted"
      ),
    ]
    for (parts, reason) in cases {
      let end: [UpperLayer.Action] = [.write(.abort), .close(.violation(reason))]
      #expect(Array(serve(parts.flatMap { $0 }).suffix(2)) == end)
    }
  }

  @Test func noDamagedByteCrashesTheMachine() {
    var random = SplitMix64(seed: 22)
    for index in Self.dialogue.indices {
      for value in [0, 1, 255, UInt8.random(in: 0...255, using: &random)] {
        var input = Self.dialogue
        input[index] = value
        for case .write(let unit) in serve(input) { #expect(unit.encoded.count < 1000) }
      }
    }
  }

  @Test func sentPDUsFitThePeersMaximum() {
    var machine = UpperLayer()
    var request = Self.request
    request.maximumBytes = 101
    machine.receive(PDU.request(request).encoded)
    _ = machine.step(.next)
    _ = machine.step(.accept { $1.first })
    var sent: [PDU.Fragment] = []
    for case .write(.data(let fragments)) in machine.step(.sendData(Array(0..<250), isLast: true)) {
      sent += fragments
    }
    #expect(sent.map(\.bytes.count) == [88, 88, 74])
    #expect(sent.map(\.isLast) == [false, false, true])
  }
}

extension PDU {
  var encoded: [UInt8] {
    var bytes: [UInt8] = []
    encode { bytes += $0 }
    return bytes
  }
}
