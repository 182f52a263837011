import Base
import Messages
import SiteClient
import SiteMessages
import Terminal

/// The result of looking up a saved list of cases (files that a person has collected) by its name
/// or id at the user's daemon.
package struct CaseLists {
  package let all: [CaseList]
  private let wanted: String

  /// Fetches lists of cases from the user's daemon: one list if `wanted` is its id, otherwise all
  /// lists of the person. If `wanted` is a name, ``named`` and ``only()`` select by it.
  package init(at site: Site, for wanted: String) async throws {
    self.wanted = wanted
    all = try await during("getting the lists") { try await site.lists(ListID(hex: wanted)) }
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
