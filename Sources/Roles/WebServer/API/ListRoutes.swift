import Base
import Cases
import HTTP
import Messages
import RPC
import SiteMessages

/// The routes for lists of cases, which the user's daemon keeps.
struct ListRoutes {
  let context: RequestContext

  func all() async throws -> HTTPResponse {
    HTTPResponse(json: ["lists": .list(try await context.site.lists().map(summary))])
  }

  func make() async throws -> HTTPResponse {
    let name = try await context.body(keys: ["name"]).text("name", bytes: 1...200)
    let request = ChangeListRequest(listID: Runtime.entropy.bytes(16), create: true, name: name)
    return HTTPResponse(
      status: 201, json: summary(try await context.site.changeList(request)))
  }

  func describe() async throws -> HTTPResponse {
    let id = ListID(prefixOf: try context.id())
    let list = try await context.site.lists(id).first ?? CaseList()
    let series = try await context.site.series(of: list.entries.map(\.fileID))
    let known = Dictionary(series.map { ($0.central?.fileID, $0) }) { $1 }
    var json = summary(list)
    json["entries"] = .list(
      list.entries.compactMap { entry in
        known[entry.fileID].map {
          [
            "case": .object(CaseSummary($0).json(at: context.web, withReport: false)),
            "frame": JSONValue(entry.frameNumber), "label": .string(entry.label),
            "note": .string(entry.note), "view": entry.view.map { .object($0.json) } ?? .null,
          ]
        }
      })
    return HTTPResponse(json: json)
  }

  func change() async throws -> HTTPResponse {
    let id = try context.id()
    let body = try await context.body(
      keys: ["name", "put", "remove", "order"], maximumBytes: 768 << 10)
    let keys = ["id", "frame", "label", "note", "view"]
    let put = try body.objects("put", count: 0...1000, keys: keys)
      .map {
        CaseListEntry(
          fileID: try $0.id("id"),
          frameNumber: UInt32(try $0.number("frame", in: 0...1_000_000)),
          label: try $0.text("label", bytes: 0...200), note: try $0.text("note", bytes: 0...4000),
          view: try $0.view())
      }
    let request = ChangeListRequest(
      listID: id, name: try body.text("name", bytes: 0...200), put: put,
      remove: try body.ids("remove", count: 0...1000), order: try body.ids("order", count: 0...1000)
    )
    return HTTPResponse(
      json: summary(try await context.site.changeList(request)))
  }

  func delete() async throws -> HTTPResponse {
    try await context.site.changeList(ChangeListRequest(listID: context.id(), deleteList: true))
    return HTTPResponse(status: 204)
  }

  private func summary(_ list: CaseList) -> JSONObject {
    [
      "id": .string(list.listID.hex), "name": .string(list.name), "author": .string(list.author),
      "own": .bool(list.isBy(context.site.person.author)), "cases": JSONValue(list.entries.count),
      "changed_at": .time(list.changedAtMilliseconds),
    ]
  }
}
