import Base
import Dicom
import RPC
import SiteClient
import TestSupport

@testable import Gateway

extension Hospital {
  /// The settings of a gateway that takes messages from this machine as those of "ris".
  static func hl7(from network: String = "127.0.0.1", more: String = "") -> String {
    """
    hl7_listen = "127.0.0.1:0"
    hl7_senders = [{name = "ris", from = ["\(network)"]\(more)}]
    """
  }

  var hl7Port: UInt16 { gateway.hl7.portNumbers[0] }

  /// Sends the messages without waiting for answers, and returns each answer's code and control ID.
  @discardableResult
  func send(messages: [String]) async throws -> [String] {
    let client = try PlainClient(port: hl7Port)
    let stream = messages.map { "\u{0B}\($0)\u{1C}\r" }.joined()
    await blocking { client.send(stream) }
    client.endSending()
    return await client.readToEnd().split(separator: "\r").filter { $0.hasPrefix("MSA|") }.map {
      $0.split(separator: "|").dropFirst().prefix(2).joined(separator: " ")
    }
  }

  func forward(_ messages: [HL7Message], from sender: String) -> [MessageOutcome] {
    var held: Set<String> = []
    return messages.map { message in
      let id = message.header.controlID
      if case .malformed(let error) = message.content {
        return .refused(RPCError(.invalidArgument, error.rule))
      }
      let state = state
      let behind = held.isDisjoint(with: message.orderingKeys) ? nil : RPCError(.unavailable, "")
      guard let error = state.siteError ?? behind ?? state.failures[id] else {
        change { $0.messages.append("\(sender) \(id)") }
        return .applied
      }
      if error.refusesObject { return .refused(error) }
      held.formUnion(message.orderingKeys)
      return .postponed(error)
    }
  }
}

/// Messages with the control ID `id`.
enum Sample {
  static func header(_ type: String, _ id: String) -> String {
    "MSH|^~\\&|RIS|H|SFMEDIR|H|20260105093000||\(type)|\(id)|P|2.5\r"
  }

  static func result(_ id: String, of patient: String, text: String = "No fracture.") -> String {
    header("ORU^R01", id) + person(patient)
      + "OBR|1||A\(id)|CT^CT||||||||||||||A\(id)||||20260105092500|||F\r"
      + "OBX|1|TX|IMP^Impression||\(text)||||||F\r"
  }

  static func update(_ id: String, of patient: String) -> String {
    header("ADT^A08", id) + person(patient)
  }

  static func merge(_ id: String, _ former: String, into patient: String) -> String {
    header("ADT^A40", id) + person(patient) + "MRG|\(former)\r"
  }

  private static func person(_ id: String) -> String { "PID|1||\(id)||Albers^Anna||19700301|F\r" }
}
