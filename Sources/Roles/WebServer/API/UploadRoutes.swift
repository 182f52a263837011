import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// Passes files on to the owner.
struct UploadRoutes {
  let context: RequestContext

  /// Stores files, and answers when the masters have committed them. With the parameter `name` the
  /// body is one file. Otherwise it has any number of files, each after a line of JSON.
  func store() async throws -> HTTPResponse {
    let parameters = try context.parameters(["name", "label", "collection", "command"])
    let command = try parameters.command()
    let soleName = try parameters.text("name")
    let common = StoreHeader(
      fileName: soleName ?? "",
      fileBytes: soleName == nil ? 0 : try context.fileBytes(isQuery: false),
      labels: parameters.labels, collection: try parameters.text("collection") ?? "",
      command: command.bytes)
    try common.labels.check()
    let memory = try await context.web.files.enter(
      sizeBytes: min(
        Int(clamping: context.request.body.sizeBytes ?? .max), UploadAnswer.maximumBytes),
      for: context.site.person)
    defer { memory.leave() }

    let owner: Upload<UploadAnswer.File> = try await context.site.upload()
    let answer = Locked(UploadAnswer())
    var body = UploadBody(context.request.body)
    var count = 0

    func pass(_ header: StoreHeader, isOnMedium: Bool) async throws {
      try context.requireLogin()
      let file = UploadAnswer.File(index: count, name: header.fileName)
      count += 1
      let start = try await body.peek(count: min(Int(header.fileBytes), FolderRule.startBytes))
      let refusal: RPCError
      switch FolderRule.verdict(name: file.name, start: start, isOnMedium: isOnMedium) {
      case .store, .unpack:
        return try await owner.send(file, header) { try await body.read(limit: $0) }
      case .skip(let why): refusal = RPCError(.noPicture, why)
      case .refuse(let why, let advice):
        refusal = RPCError(.undecodablePicture, "\(why); \(advice)")
      }
      try await body.skip(count: header.fileBytes)
      try answer.withLock { try $0.add(StoreReply(failure: ItemFailure(refusal)), for: file) }
    }

    try await owner.run {
      if soleName != nil { return try await pass(common, isOnMedium: false) }
      while let line = try await body.line() {
        let fields = try JSONFields(line, keys: ["name", "bytes", "labels", "on_medium"])
        var header = common
        header.fileName = try fields.text("name", bytes: 1...1024)
        header.fileBytes = try fields.number("bytes", in: 0...RequestContext.largestFileBytes)
        if fields.has("labels") {
          header.labels = common.labels.overridden(by: try fields.labels())
        }
        try await pass(header, isOnMedium: fields.flag("on_medium"))
      }
    } answered: { file, reply in
      try answer.withLock { try $0.add(reply, for: file) }
    }
    guard count > 0 else { throw Problem(400, "The body has no file.") }
    return try answer.withLock { $0 }.response(command: command)
  }

  func check() async throws -> HTTPResponse {
    let digests = try await context.body(keys: ["digests"]).ids(
      "digests", count: 1...1000, bytes: 32)
    let files = try await context.site.storedFiles(withDigests: digests)
    return HTTPResponse(json: [
      "files": .array(files.map { $0.existed ? .object(UploadAnswer.ids(of: $0)) : .null })
    ])
  }
}
