import Base
import Dicom
import Glibc

@testable import DicomNetwork
@testable import Gateway

/// How the hospital's PACS answers C-FIND and C-MOVE.
struct PACSHabits {
  /// It cuts longer lists, and then ends with this status.
  var limit = (matches: 1000, ending: Status.success)
  /// It sends no match at all if a list is too long.
  var refusesLongLists = false
  var matchesRanges = true
  var refusesImages = false
  /// It takes "_" and "%" in a pattern as SQL does.
  var hasWildCardsOfSQL = false
  /// It never answers a question for all studies.
  var isTooSlowForAll = false
  /// It finds nothing in a range of dates with an end before this date.
  var earliestDate = ""
  /// Says whether it answers a question for studies with success and no match. The arguments are
  /// the number of days that the question covers, or nil without dates, and its true matches.
  var hides: @Sendable (_ days: Int?, _ matches: Int) -> Bool = { _, _ in false }
  /// The instances that it gets with the next list of instances.
  var lateGrowth: [DataSet] = []
  /// Turns the true number of related entities into the stated one.
  var count: @Sendable (Int) -> Int? = { $0 }
  /// The values that its database has for all studies, but not its files.
  var listed: [DicomTag: String] = [:]
  /// The instances that it cannot send.
  var unreadable: Set<String> = []
  var failure = Failure.stops
  /// The instances that it gets with the next C-MOVE.
  var growth: [DataSet] = []

  /// What happens to a move with an unreadable instance.
  enum Failure: CaseIterable { case stops, skips, aborts, claimsSuccess }
}

extension Hospital {
  func archive(_ objects: [DataSet]) {
    change { for object in objects { $0.archived[object.short(.instanceUID)] = object } }
  }

  /// Matches as dcmqrscp does: an empty value matches no range.
  private func matches(_ keys: DataSet) -> [DataSet] {
    let state = state
    let tags: [DicomTag] = [
      .studyUID, .seriesUID, .instanceUID, .studyDate, .studyTime, .patientID, .patientName,
      .accession, .instanceNumber, .seriesNumber,
    ]
    let asked = tags.compactMap { tag in keys.string(tag).map { (tag, $0) } }
    return state.archived.filter { _, object in
      asked.allSatisfy { tag, key in
        let value = state.habits.listed[tag] ?? object.string(tag) ?? ""
        if [.da, .tm].contains(tag.vr), key.contains("-"), state.habits.matchesRanges {
          let ends = key.split(separator: "-", omittingEmptySubsequences: false)
          if tag == .studyDate, ends[0] < state.habits.earliestDate { return false }
          return !value.isEmpty && ends[0] <= value && (ends[1].isEmpty || value <= ends[1])
        }
        if tag.vr == .ui { return key.split(separator: "\\").contains(value[...]) }
        var pattern = key.contains("[") ? key.replacing("[", with: "[[]") : key
        if state.habits.hasWildCardsOfSQL, key.contains("*") {
          pattern = pattern.replacing("%", with: "*").replacing("_", with: "?")
        }
        return fnmatch(pattern, value, 0) == 0
      }
    }.sorted { $0.key < $1.key }.map(\.value)
  }

  func find(_ keys: DataSet, _ command: Command, _ peer: Association) async throws -> Status {
    let habits = state.habits
    let level = keys.short(.level)
    change { $0.questions.append(keys) }
    if level == "IMAGE", habits.refusesImages { return .cannotUnderstand }
    if habits.isTooSlowForAll, keys.bytes == PACSStudy.keys.bytes {
      // This throws when the gateway gives up.
      _ = try await peer.receiveCommand()
    }
    let tag = ["STUDY": DicomTag.studyUID, "SERIES": .seriesUID][level] ?? .instanceUID
    var found = Dictionary(grouping: matches(keys)) { $0.short(tag) }.sorted { $0.key < $1.key }
    if level == "STUDY", keys.string(.studyUID) == nil {
      let ends = keys.string(.studyDate)?.split(separator: "-", omittingEmptySubsequences: false)
        .map { CalendarDay(String($0))?.number }
      let days = ends.map { ($0.last! ?? 1 << 20) - ($0.first! ?? -1 << 20) + 1 }
      if habits.hides(days, found.count) { found = [] }
    }
    let isCut = found.count > habits.limit.matches
    let sent = found.prefix(isCut && habits.refusesLongLists ? 0 : habits.limit.matches)
    change {
      $0.finds.append(level)
      $0.matches += sent.count
    }
    for (_, objects) in sent {
      var match = objects[0]
      for (tag, value) in habits.listed { match.set(tag, value) }
      let counts = [
        DicomTag.studyInstances: objects.count, .relatedInstances: objects.count,
        .relatedSeries: Set(objects.map { $0.short(.seriesUID) }).count,
      ]
      for (tag, count) in counts { match.set(tag, habits.count(count).map(String.init) ?? "") }
      var response = command.response(.pending)
      response.fields.set(.dataSetType, 0)
      try await peer.send(response)
      try await peer.send(data: match.bytes)
    }
    if level == "IMAGE" { archive(habits.lateGrowth) }
    return isCut ? habits.limit.ending : .success
  }

  func move(_ keys: DataSet, _ peer: Association) async throws -> Status {
    let habits = state.habits
    let all = matches(keys)
    func isReadable(_ object: DataSet) -> Bool {
      !habits.unreadable.contains(object.short(.instanceUID))
    }
    let goesOn = [.skips, .claimsSuccess].contains(habits.failure)
    let sent = goesOn ? all.filter(isReadable) : Array(all.prefix(while: isReadable))
    try await send(sent)
    change {
      $0.moved += sent.map { $0.short(.instanceUID) }
      $0.habits.growth = []
    }
    archive(habits.growth)
    if sent.count == all.count || habits.failure == .claimsSuccess { return .success }
    if habits.failure == .aborts { throw AssociationError.aborted }
    return goesOn ? .incomplete : .cannotUnderstand
  }
}

/// Returns the objects of a study with one series, of a patient of its own.
func study(
  _ number: Int, objects: Int = 1, date: String = "20200105", time: String = "120000",
  patient: String? = nil
) -> [DataSet] {
  (1...objects).map {
    DataSet([
      .classUID: privateClass, .studyUID: "1.\(number)", .seriesUID: "2.\(number)",
      .instanceUID: "3.\(number).\($0)", .instanceNumber: "\($0)", .seriesNumber: "1",
      .studyDate: date, .studyTime: time, .patientID: patient ?? "P\(100 + number)",
    ])
  }
}
