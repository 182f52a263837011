import Base
import Messages
import RPC
import Terminal

/// The result of looking up a saved list of cases (files that a person has collected) by its name
/// or id at the user's daemon.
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

  /// The saved lists of cases that match the name or id given to ``init(at:for:)``. Several lists
  /// can have the same name.
  package var named: [CaseList] { all.filter { ListID(hex: wanted) != nil || $0.name == wanted } }

  /// Returns the one saved list of cases that matches the name or id given to ``init(at:for:)``.
  /// Throws if no list matches, or if several lists have that name.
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
