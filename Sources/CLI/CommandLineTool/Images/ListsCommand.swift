import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct ListsCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "lists",
    abstract: "Show and change your lists of cases.",
    discussion: """
      These are the lists of the page. The first --add makes a list. The id of a list, which its \
      link contains, also shows the list of another reader. A series is saved by its central file. \
      Adding a case again replaces its title and note, and keeps the view that the page has \
      saved. A list hides removed and withheld cases.

      EXAMPLE
        sfmedir lists
        sfmedir lists teaching --add ef9c2a1b7d40 --label glioma --note "ring enhancement"
        sfmedir lists teaching

      JSON: for one list a line {"type":"entry"} for each case with file_id, frame_number, label \
      (the title), note, patient, view; then a line {"type":"list"} for each list with list_id, \
      name, author, cases; after a change one {"type":"summary"} with command_id.

      Exit codes: 0; 66 no such list or id.
      """)

  @Argument(help: "The name or the id of a list.") var list: String?
  @Option(help: ArgumentHelp("Add this file, or the series of this id.", valueName: "id")) var add:
    [IDPrefix] = []
  @Option(help: ArgumentHelp("The title of the added cases.", valueName: "text")) var label = ""
  @Option(help: ArgumentHelp("The note on the added cases.", valueName: "text")) var note = ""
  @Option(
    help: ArgumentHelp("Take this file, or the series of this id, off the list.", valueName: "id"))
  var remove: [IDPrefix] = []
  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp("Put these files of the list into this order.", valueName: "id"))
  var order: [IDPrefix] = []
  @Flag(help: "Delete the list with its notes.") var delete = false

  @OptionGroup var connection: ConnectionOptions

  private var changes: Bool { delete || !(add + remove + order).isEmpty }

  func validate() throws {
    guard list != nil || !changes else { throw ValidationError("name the list") }
    guard !delete || (add + remove + order).isEmpty else {
      throw ValidationError("--delete excludes --add, --remove and --order")
    }
    guard !add.isEmpty || (label + note).isEmpty else {
      throw ValidationError("--label and --note require --add")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let user = try await connection.site(.imageUser, output)
    let lists = try await CaseLists(at: user, for: list ?? "")
    guard let list else { return show(lists.all, output) }
    let found = lists.named.isEmpty && !add.isEmpty ? nil : try lists.only()
    var result = found ?? CaseList()
    if changes { result = try await change(found, named: list, at: user) }
    if delete { output.print("the list is deleted") } else { await show(result, at: user, output) }
    if result != found {
      output.emit(["type": "summary", "command_id": .string(user.command.description)])
      output.printUndo(of: user.command)
    } else if changes {
      output.print("nothing has changed")
    }
    return .success
  }

  /// Returns the metadata of the list's files by their ids. A failure is only reported, because the
  /// command may have changed the list already.
  private func describeFiles(of list: CaseList, at user: Site, _ output: Output) async
    -> [FileID: FileEntry]
  {
    // A request without ids would list the whole archive.
    guard !list.entries.isEmpty else { return [:] }
    let request = ListSeriesRequest(ids: list.entries.map(\.fileID))
    var files: [FileID: FileEntry] = [:]
    do {
      try await user.forEach(in: request) { item in
        guard case .series(let series) = item, let file = series.central,
          let id = FileID(file.fileID)
        else { return }
        files[id] = file.inStudy(series.study)
      }
    } catch {
      output.remark(printable("the patients cannot be shown: \(error)"))
    }
    return files
  }

  private func show(_ list: CaseList, at user: Site, _ output: Output) async {
    let files = await describeFiles(of: list, at: user, output)
    var table = Table([
      .init("file id"), .init("patient"), .init("title"), .init("note", isCut: true),
    ])
    for entry in list.entries {
      let file = FileID(entry.fileID).flatMap { files[$0] } ?? FileEntry()
      var line = JSONObject("entry", of: entry)
      line["patient"] = .string(file.shownPatient)
      line["view"] = entry.view.map { .object($0.json) } ?? .null
      output.emit(line)
      let patient = CaseLine.patient(file.metadata ?? FileMetadata(), of: file.patient)
      table.add([entry.fileID.shortID, patient, entry.label, entry.note])
    }
    output.emit(Self.line(of: list))
    output.print(table)
  }

  private func change(_ list: CaseList?, named name: String, at user: Site) async throws
    -> CaseList
  {
    var request = ChangeListRequest(
      listID: list?.listID ?? Runtime.entropy.bytes(16), create: list == nil, deleteList: delete,
      name: list == nil ? name : "")
    let complete = IDCompletion(user, at: .imageUser)
    for prefix in add {
      request.put.append(
        CaseListEntry(fileID: try await complete(prefix), label: label, note: note))
    }
    for prefix in remove { request.remove.append(try await complete(prefix)) }
    for prefix in order { request.order.append(try await complete(prefix)) }
    return try await during("changing the list") { try await user.changeList(request) }
  }

  private func show(_ lists: [CaseList], _ output: Output) -> ExitStatus {
    var table = Table([
      .init("id"), .init("cases", .right), .init("changed"), .init("name", isCut: true),
    ])
    for list in lists {
      output.emit(Self.line(of: list))
      table.add([
        list.listID.hex, "\(list.entries.count)",
        Units.time(milliseconds: list.changedAtMilliseconds), list.name,
      ])
    }
    if lists.isEmpty { output.print("you have no list") } else { output.print(table) }
    return .success
  }

  private static func line(of list: CaseList) -> JSONObject {
    [
      "type": "list", "list_id": .string(list.listID.hex), "name": .string(list.name),
      "author": .string(list.author), "cases": JSONValue(list.entries.count),
    ]
  }
}
