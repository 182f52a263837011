import Base
import Cases
import Dicom
import Glibc
import HTTP

/// A way by which something about a study leaves the archive.
enum Exit: CaseIterable {
  case listing, priors, list, researcher, set, otherSite, media, link, wholeSite

  var isForResearch: Bool { [.researcher, .set, .otherSite].contains(self) }
  var isHandover: Bool { self == .media || self == .link }
}

/// What a way out has given.
struct Sight {
  let exit: Exit
  var files: [[UInt8]] = []
  /// The person to whom media or a link go.
  var recipient: Int?
  /// The number of the one study for which media were made.
  var study: Int?
  /// The name of a data set.
  var set: String?

  /// Whether a file has these bytes. No way out compresses them.
  func has(_ bytes: [UInt8]) -> Bool { files.contains { Self.has(bytes, in: $0) } }
  func has(_ text: String) -> Bool { has(Array(text.utf8)) }

  /// Returns the attributes of the DICOM files that have these pixels.
  func objects(showing pixels: [UInt8]) -> [DataSet] {
    files.filter { Self.has(pixels, in: $0) }.compactMap { try? DicomObject($0).dataSet }
  }

  private static func has(_ bytes: [UInt8], in file: [UInt8]) -> Bool {
    file.withUnsafeBytes { all in
      guard let base = all.baseAddress else { return false }
      var start = 0
      while start + bytes.count <= all.count,
        let found = memchr(base + start, Int32(bytes[0]), all.count - bytes.count - start + 1)
      {
        if memcmp(found, bytes, bytes.count) == 0 { return true }
        start = UnsafeRawPointer(found) - base + 1
      }
      return false
    }
  }
}

/// Takes each way out, and applies the rules to what it gives.
extension Hospital {
  func check(_ exit: Exit) async {
    trace.count("checks: pairs, \(exit)")
    switch exit {
    case .listing: await checkListing()
    case .priors: await checkPriors()
    case .list:
      let lines = await sfmedir("lists teaching")["entry"]
      require(Sight(exit: .list, files: lines.map { Array($0.line.utf8) }))
    case .researcher:
      // New files wait for the check of their pixels, and must not leave too early either.
      await eventually("the researcher's export") {
        let files = await written(by: researcher) { "export \($0) --site main" }.files
        if let loss = judge(Sight(exit: .researcher, files: files.map(\.bytes))) {
          throw NotYet(loss)
        }
      }
    case .set:
      for name in truth.sets {
        await eventually("the data set \(name)") {
          if let loss = judge(await fetch(set: name)) { throw NotYet(loss) }
        }
      }
    case .otherSite:
      let files = await written(by: archive.cluster.desks["north"]!) { "export \($0) --site main" }
      require(Sight(exit: .otherSite, files: files.files.map(\.bytes)))
    case .media: await checkMedia()
    case .link: for link in links { require(await visit(link)) }
    case .wholeSite: _ = await exportAll()
    }
  }

  /// Ends the run if a sight breaks a rule, or lacks something.
  private func require(_ sight: Sight) {
    if let loss = judge(sight) { trace.fail(.durability, loss) }
  }

  /// Runs a command that writes to a new path, and returns the files below that.
  private func written(by shell: Shell, ending: String = "", _ line: (String) -> String) async
    -> (outcome: Outcome, files: [(path: String, bytes: [UInt8])])
  {
    let folder = "/out/\(fresh())"
    shell.host.put([], at: "\(folder)/.made")
    let path = "\(folder)/result\(ending)"
    let outcome = await shell(line(path))
    let disk = shell.host.disk
    let files = disk.paths.filter { $0.starts(with: path) }.compactMap { name in
      disk.content(name).map { (path: String(name.dropFirst(path.count)), bytes: $0) }
    }
    try? disk.removeTree(folder)
    return (outcome, files)
  }

  func fetch(set name: String) async -> Sight {
    let files = await written(by: researcher) { "admin dataset get \(name) -o \($0)" }.files
    return Sight(exit: .set, files: files.map(\.bytes), set: name)
  }

  func exportAll() async -> [(path: String, bytes: [UInt8])] {
    let (outcome, files) = await written(by: sfmedir) { "export \($0) --all" }
    trace.expect(outcome.isSuccess, .durability, "export --all: \(outcome)")
    require(Sight(exit: .wholeSite, files: files.map(\.bytes)))
    return files
  }

  private func checkListing() async {
    let outcome = await sfmedir.insist("ls --files") { $0.isSuccess && !$0.isStale }
    listed = [:]
    for series in outcome["series"] {
      let files = outcome["file"].filter { $0["series_id"] == series["series_id"] }
      listed[series.string("study_uid") ?? "", default: []] += [series] + files
    }
    for study in truth.studies {
      let lines = listed[study.uid] ?? []
      trace.expect(
        lines.count == 2 && value("description", of: study) == "V\(study.version.description)",
        .durability, "\(study.uid) should be \(study.version): \(lines.map(\.line))")
      let patient = value("patient_id", of: study)
      for other in truth.studies where other.person != study.person {
        trace.expect(
          value("patient_id", of: other) != patient, .person,
          "\(study.uid) and \(other.uid) are of two people, but of one patient")
      }
      let files = lines.map { Array($0.line.utf8) }
      require(Sight(exit: .listing, files: files, recipient: study.person, study: study.number))
    }
  }

  private func checkPriors() async {
    let lines = await sfmedir("ls --priors")["series"]
    for study in truth.studies {
      let own = lines.first { $0.string("study_uid") == study.uid }
      for id in (own?.objects("priors") ?? []).compactMap({ $0.string("study_id") }) {
        trace.count("checks: pairs, a prior")
        // A study that the PACS has refiled is no longer in the model.
        let prior = truth.studies.first { value("study_id", of: $0) == id }
        trace.expect(
          prior?.person == study.person, .person, "\(study.uid) has a stranger's prior \(id)")
        trace.expect(prior?.isInDoubt == false, .protection, "the prior \(id) is in doubt")
      }
    }
  }

  private func checkMedia() async {
    let study = Random.element(Array(truth.studies.dropFirst(Truth.names.count)))!
    let one = await written(by: sfmedir, ending: ".zip") {
      "export \($0) --study \(study.uid) --media"
    }
    require(
      Sight(
        exit: .media, files: one.files.map(\.bytes), recipient: study.person, study: study.number))
    let person = Random.number(0...Truth.names.count - 1)
    let all = await written(by: sfmedir, ending: ".zip") {
      "export \($0) --patient P\(person) --media"
    }
    require(Sight(exit: .media, files: all.files.map(\.bytes), recipient: person))
  }

  private func visit(_ link: Link) async -> Sight {
    var sight = Sight(exit: .link, recipient: link.person)
    let port = archive.cluster[.web][0].webPort
    let form = HTTPBody(Array("code=\(link.code)".utf8))
    let entered = await port?.send(HTTPRequest(method: "POST", path: link.path, body: form))
    let cookie = String((entered?.fields["Set-Cookie"] ?? "").prefix { $0 != ";" })
    for path in [link.path, link.path + "/download"] {
      let request = HTTPRequest(method: "GET", path: path, fields: ["cookie": cookie])
      guard let answer = await port?.send(request), answer.status == 200, !cookie.isEmpty else {
        continue
      }
      trace.count("checks: pairs, a link that opens")
      sight.files.append(answer.body)
    }
    return sight
  }
}
