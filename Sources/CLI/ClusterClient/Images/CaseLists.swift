import Base
import Messages
import RPC
import Terminal

/// The caller's lists of cases, or the one list that an id names, as fetched from the user's
/// daemon.
package struct CaseLists {
  package let all: [CaseList]
  private let wanted: String

  /// Fetches lists of cases from the user's daemon: one list if `wanted` is its id, otherwise all
  /// lists of the person. If `wanted` is a name, ``named`` and ``only()`` select by it.
  package init(at user: Remote, for wanted: String) async throws {
    self.wanted = wanted
    let request = GetListsRequest(listID: ListID(hex: wanted)?.bytes ?? [])
    all = try await Self.lists(request, at: user)
  }

  package static func lists(_ request: GetListsRequest, at user: Remote) async throws -> [CaseList]
  {
    try await user.stream(ImageUserMethods.getLists, request, during: "getting the lists") {
      var lists: [CaseList] = []
      while let next = try await $0.receiveMessage() { lists.append(next) }
      return lists
    }
  }

  /// The fetched lists that have the name or id which the person has asked for.
  package var named: [CaseList] { all.filter { ListID(hex: wanted) != nil || $0.name == wanted } }

  /// Returns the list with the requested name or id. Throws unless there is exactly one.
  package func only() throws -> CaseList {
    guard named.count == 1 else {
      let count = named.isEmpty ? "no list" : "several lists"
      throw CommandFailure(
        .notFound, "you have \(count) named '\(printable(wanted))'",
        advice: "'sfmedir lists' shows their ids")
    }
    return named[0]
  }
}
