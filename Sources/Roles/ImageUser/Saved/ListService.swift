import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages

/// Answers the methods about saved lists.
struct ListService {
  let user: ImageUser

  private static let full = RPCError(.listFull, "a list may have \(CaseLists.maximumEntries) cases")

  func register(on router: inout Router) {
    router.streaming(ImageUserMethods.getLists) { try await getLists($0) }
    router.unary(ImageUserMethods.changeList) { try await change($0, forSite: false, $1) }
    router.unary(ImageUserMethods.importList) { try await change($0, forSite: true, $1) }
    router.streaming(ImageUserMethods.exportLists) { call in
      _ = try await call.receiveMessage()
      try await user.link.require(call.context)
      let view = try await catalogue(call.context, forSite: true)
      call.context.audit(detail: "all lists of the site")
      for list in try await user.lists.all(call.context) {
        try await call.send(shown(list, in: view))
      }
    }
  }

  private func getLists(_ call: ServerCall<GetListsRequest, CaseList>) async throws {
    let request = try await call.receiveMessage()
    let context = call.context
    try await user.link.require(context)
    let view = try await catalogue(context, forSite: false)
    var lists: [CaseList]
    if request.listID.isEmpty {
      lists = try await user.lists.all(context)
      lists.removeAll { !$0.isBy(context.identity.author) }
    } else {
      lists = [try await user.lists.list(CaseLists.id(request.listID), context)]
      context.audit(detail: "list \(request.listID.hex)")
    }
    for list in lists { try await call.send(shown(list, in: view)) }
  }

  private func change(_ request: ChangeListRequest, forSite: Bool, _ context: CallContext)
    async throws -> CaseList
  {
    guard request.put.count <= CaseLists.maximumEntries else { throw Self.full }
    try await user.link.require(context)
    let view = try await catalogue(context, forSite: forSite)
    guard forSite || request.author.isEmpty else {
      throw RPCError(.permissionDenied, "only an import names the author of a list")
    }
    var change = request
    if change.author.isEmpty { change.author = context.identity.author }
    change.put = try await files(of: request.put, in: view)
    let wider = Set(request.remove.filter { Subject($0)?.level ?? .file != .file })
    if !wider.isEmpty {
      let saved = try await user.lists.list(CaseLists.id(request.listID), context).entries
      change.remove += try await view.entries(saved.compactMap { FileID($0.fileID) }).stored
        .filter { !wider.isDisjoint(with: [$0.seriesID, $0.studyID, $0.patientID]) }.map(\.fileID)
    }
    context.audit(
      files: change.put.map(\.fileID), detail: "list \(Array(request.listID.prefix(16)).hex)")
    return try await shown(user.lists.apply(change, context), in: view)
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

  /// Returns the catalogue as the call sees it.
  ///
  /// - Parameter forSite: the call is part of an export or an import.
  private func catalogue(_ context: CallContext, forSite: Bool) async throws -> CatalogueView {
    try await CatalogueView(
      current: CaseAccess(
        user: forSite ? user : user.view(for: context), context: context,
        purpose: forSite ? .care : .browsing))
  }

  private func shown(_ list: CaseList, in view: CatalogueView) async throws -> CaseList {
    let known = try await view.entries(list.entries.compactMap { FileID($0.fileID) })
    // An export must not lose an entry because its file cannot be read now.
    let ids = Set(
      known.stored.map(\.fileID) + (view.access.purpose == .care ? known.unreadable : []))
    var list = list
    list.entries.removeAll { !ids.contains($0.fileID) }
    if view.access.user !== user, !list.isBy(view.access.context.identity.author) {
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
