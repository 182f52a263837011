import Base
import Messages
import RPC
import SiteMessages

/// A question or a change about rules of retention and legal holds.
package enum RetentionAct: Sendable {
  case listRules
  case setRule(RetentionRule)
  case removeRule(String)
  case importRule(RetentionRule)
  case due(DueQuestion)
  /// Confirms today's date, in days since 1970.
  case confirmedDay(UInt32)
  case listHolds
  /// Asks for the holds that would refuse an order.
  case erasure(ErasureOrder)
  case hold(HoldRequest)
  /// Releases the hold whose id begins with these digits.
  case release(String)
  case exportHolds(HoldExport)
  case importHold(CarriedHold)
}

/// Rules of retention, legal holds, and the growth of the archive (docs/operate/retention.md).
extension Site {
  /// Asks or tells the owner, and returns all parts of the answer as one.
  package func retention(_ act: RetentionAct) async throws -> RetentionReply {
    typealias Methods = ImageOwnerMethods
    let id = command.bytes
    switch act {
    case .listRules: return try await ask(Methods.listRules, Empty())
    case .setRule(let rule): return try await ask(Methods.setRule, .init(command: id, rule: rule))
    case .removeRule(let name):
      return try await ask(Methods.removeRule, .init(command: id, name: name))
    case .importRule(let rule):
      return try await ask(Methods.importRule, .init(command: id, rule: rule))
    case .due(let question):
      // The owner reads the records of all studies.
      return try await ask(Methods.listDue, question, seconds: CallTimeouts.longestSeconds)
    case .confirmedDay(let day):
      return try await ask(Methods.confirmDate, .init(command: id, day: day))
    case .listHolds: return try await ask(Methods.listHolds, Empty())
    case .erasure(let order): return try await ask(Methods.findHolds, order)
    case .hold(var request):
      request.command = id
      return try await ask(Methods.placeHolds, request)
    case .release(let digits):
      return try await ask(Methods.releaseHold, .init(command: id, name: digits))
    case .exportHolds(let question): return try await ask(Methods.exportHolds, question)
    case .importHold(let hold):
      return try await ask(Methods.importHold, .init(command: id, hold: hold))
    }
  }

  private func ask<Request>(
    _ method: Method<Request, RetentionReply>, _ request: Request, seconds: Int = 600
  ) async throws -> RetentionReply {
    let parts = try await replies(to: method, request, seconds: seconds)
    guard var whole = parts.last else {
      throw RPCError(.internalError, "the owner's daemon has given no answer")
    }
    whole.holds = parts.flatMap(\.holds)
    whole.studies = parts.flatMap(\.studies)
    return whole
  }

  /// Returns the ids of the holds over each of these studies that has some. Only admins may ask.
  package func holdIDs(over studies: [[UInt8]]) async throws -> [[UInt8]: [[UInt8]]] {
    var found: [[UInt8]: [[UInt8]]] = [:]
    for part in Array(Set(studies).subtracting([[]])).calls() {
      for one in try await retention(.exportHolds(HoldExport(studyIDs: part))).covered {
        found[one.name] = one.holdIDs
      }
    }
    return found
  }

  /// Returns what the site has stored in the last 12 months.
  package func growth() async throws -> GrowthReply {
    try await call(ImageUserMethods.getGrowth, Empty(), seconds: 5)
  }
}
