import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import UserCore

/// Answers the methods about saved lists.
struct ListService {
  let lists: CaseLists

  private static let full = RPCError(.listFull, "a list may have \(CaseLists.maximumEntries) cases")

  /// An export and an import also have the cases of withheld patients.
  private static func wholeSite<Request>(_: Request) -> AccessTerms {
    AccessTerms(purpose: .care, isForWholeSite: true)
  }

  func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.getLists) { try await getLists($0, $1, $2) }
    router.unary(ImageUserMethods.changeList) { request, access in
      guard request.author.isEmpty else {
        throw RPCError(.permissionDenied, "only an import names the author of a list")
      }
      return try await change(request, access)
    }
    router.unary(ImageUserMethods.importList, terms: Self.wholeSite) {
      try await change($0, $1)
    }
    router.streaming(ImageUserMethods.exportLists, terms: Self.wholeSite) {
      _, call, access in
      let view = try await catalogue(access)
      call.context.audit(detail: "all lists of the site")
      for list in try await lists.all(call.context) { try await call.send(shown(list, in: view)) }
    }
  }

  private func getLists(
    _ request: GetListsRequest, _ call: ServerCall<GetListsRequest, CaseList>, _ access: CaseAccess
  ) async throws {
    let context = call.context
    let view = try await catalogue(access)
    let found: [CaseList]
    if request.listID.isEmpty {
      found = try await lists.all(context).filter { $0.isBy(context.identity.author) }
    } else {
      found = [try await lists.list(CaseLists.id(request.listID), context)]
      context.audit(detail: "list \(request.listID.hex)")
    }
    for list in found { try await call.send(shown(list, in: view)) }
  }

  private func change(_ request: ChangeListRequest, _ access: CaseAccess) async throws -> CaseList {
    guard request.put.count <= CaseLists.maximumEntries else { throw Self.full }
    let context = access.context
    let view = try await catalogue(access)
    // Masters accept the rows of lists at any level, but an older daemon would drop their views.
    try await lists.rows.requireLevel(context)
    var change = request
    if change.author.isEmpty { change.author = context.identity.author }
    change.put = try await files(of: request.put, in: view)
    let wider = Set(request.remove.filter { Subject($0)?.level ?? .file != .file })
    if !wider.isEmpty {
      let saved = try await lists.list(CaseLists.id(request.listID), context).entries
      change.remove += try await view.entries(saved.compactMap { FileID($0.fileID) }).stored
        .filter { !wider.isDisjoint(with: [$0.seriesID, $0.studyID, $0.patientID]) }.map(\.fileID)
    }
    context.audit(
      files: change.put.map(\.fileID), detail: "list \(Array(request.listID.prefix(16)).hex)")
    return try await shown(lists.apply(change, context), in: view)
  }

  /// Replaces each entry of a patient, study or series with entries for the central files of its
  /// series.
  private func files(of entries: [CaseListEntry], in view: CatalogueView) async throws
    -> [CaseListEntry]
  {
    var files: [CaseListEntry] = []
    for entry in entries {
      let count = files.count
      switch Subject(entry.fileID) {
      case nil: break
      case .file: files += try await shown(CaseList(entries: [entry]), in: view).entries
      case let subject?:
        try await view.forEachSeries(of: subject) { series, _ in
          guard files.count < CaseLists.maximumEntries else { throw Self.full }
          var central = entry
          central.fileID = series.central?.fileID ?? []
          guard entry.view == nil else {
            throw RPCError(.invalidArgument, "a view needs the id of a file")
          }
          files.append(central)
        }
      }
      guard files.count > count else {
        throw RPCError(.notStored, "this case is removed, withheld or not shared with this site")
      }
    }
    return files
  }

  private func catalogue(_ access: CaseAccess) async throws -> CatalogueView {
    try await access.resources.link.require(access.context)
    return try await CatalogueView(current: access)
  }

  private func shown(_ list: CaseList, in view: CatalogueView) async throws -> CaseList {
    let known = try await view.entries(list.entries.compactMap { FileID($0.fileID) })
    // An export must not lose an entry because its file cannot be read now.
    let ids = Set(
      known.stored.map(\.fileID) + (view.access.purpose == .care ? known.unreadable : []))
    var list = list
    list.entries.removeAll { !ids.contains($0.fileID) }
    if view.access.isPseudonymised, !list.isBy(view.access.context.identity.author) {
      // A reader's words may name patients.
      list.name = "Shared list"
      list.changedAtMilliseconds = 0
      list.entries = list.entries.map {
        CaseListEntry(fileID: $0.fileID, frameNumber: $0.frameNumber, view: $0.view)
      }
    }
    return list
  }
}
