import Base
import Catalogue
import Keys
import Logging
import Messages
import RPC

/// What the readers of a site keep at its daemon: the pictures of their searches, and their lists.
public struct Shelf: Sendable {
  let queries: KeptQueries
  let lists: CaseLists

  /// Blocks on the disk.
  public init(stateDirectory: String, keys: KeySource, logger: Logger) throws {
    queries = try KeptQueries(SealedFolder(stateDirectory + "/queries", keys: keys))
    lists = try CaseLists(SealedFolder(stateDirectory + "/lists", keys: keys), logger: logger)
  }

  func start(on workers: Workers) {
    workers.start(Worker("lists and queries", every: .seconds(5))) {
      try await lists.reseal()
      try await queries.removeExpired()
      return .idle
    }
  }

  /// Deletes the notes on images that are gone.
  ///
  /// - Parameters:
  ///   - index: complete.
  ///   - followsErasure: also deletes all queries, because any may be an erased picture.
  func purge(keeping index: CatalogueView, followsErasure: Bool) async throws {
    if followsErasure { try await queries.removeAll() }
    let saved = Set(await lists.all.flatMap { $0.entries.map(\.fileID) })
    let known = try await index.files(saved.compactMap(FileID.init))
    try await lists.forget(saved.subtracting(known.stored.map(\.fileID) + known.unreadable))
    try await lists.reseal()
  }
}

/// Serves the methods of the shelf.
struct ShelfCalls {
  let user: ImageUser

  func register(on router: inout Router) {
    router.streaming(ImageUserMethods.keepQuery) { try await keepQuery($0) }
    router.streaming(ImageUserMethods.getLists) { try await getLists($0) }
    router.unary(ImageUserMethods.changeList) { try await change($0, $1) }
  }

  private func keepQuery(_ call: ServerCall<KeepQueryHeader, KeptQuery>) async throws {
    let (header, caller) = (try await call.receiveMessage(), call.context.identity)
    let id = try await user.receiveQuery(header.fileBytes, of: call) { file in
      _ = try await user.readers.read(file, .init(.middle), for: caller).picture
      return try await user.shelf.queries.keep(file, for: caller)
    }
    call.context.audit(detail: "query \(id.hex)")
    try await call.send(KeptQuery(queryID: id))
  }

  private func getLists(_ call: ServerCall<GetListsRequest, CaseList>) async throws {
    let (id, lists) = (try await call.receiveMessage().listID, user.shelf.lists)
    let found =
      id.isEmpty ? await lists.lists(of: call.context.identity) : [try await lists.list(id)]
    if !id.isEmpty { call.context.audit(detail: "list \(id.hex)") }
    let index = try await catalogue(call.context)
    for list in found { try await call.send(shown(list, in: index)) }
  }

  private func change(_ request: ChangeListRequest, _ context: CallContext) async throws -> CaseList
  {
    guard request.put.count <= CaseLists.maximumEntries else {
      throw RPCError(.listFull, "a list may have \(CaseLists.maximumEntries) cases")
    }
    let index = try await catalogue(context)
    guard try await shown(CaseList(entries: request.put), in: index).entries == request.put else {
      throw RPCError(.notStored, "this case is no longer available")
    }
    context.audit(
      images: request.put.map(\.fileID), detail: "list \(Array(request.listID.prefix(16)).hex)")
    return try await shown(user.shelf.lists.apply(request, by: context.identity), in: index)
  }

  private func catalogue(_ context: CallContext) async throws -> CatalogueView {
    CatalogueView(index: try await user.currentCatalogue(context), user: user, context: context)
  }

  private func shown(_ list: CaseList, in index: CatalogueView) async throws -> CaseList {
    let files = try await index.files(list.entries.compactMap { FileID($0.fileID) }).stored
    let ids = Set(files.filter { !$0.withheld }.map(\.fileID))
    var list = list
    list.entries.removeAll { !ids.contains($0.fileID) }
    return list
  }
}
