import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The routes with which a reader makes, lists and revokes links to studies.
struct StudyLinkRoutes {
  let context: RequestContext

  private static let usualDays: UInt64 = 7
  private static let maximumDays: UInt64 = 30

  private var web: WebContext { context.web }
  private var own: [WebLogin] {
    web.logins.all.filter { $0.kind == .studyLink && $0.holder == context.login.holder }
  }

  func list() async throws -> HTTPResponse {
    try requireReader()
    try await Site.retrying { try await web.siteLogins.sync() }
    let links = own.sorted { $0.createdAt > $1.createdAt }
    let studies = Set(links.compactMap(\.studyLink?.studyID))
    let series = Dictionary(
      grouping: try await context.site.series(of: Array(studies)).map(CaseSummary.init),
      by: \.file.studyID)
    try context.site.requireCurrent()
    let objects = links.map { link in
      var json = json(link)
      let row = series[link.studyLink?.studyID ?? []]?.first { link.reaches($0.file, at: web) }
      json["case"] = row.map { .object($0.json(at: web, withReport: false)) } ?? .null
      return json
    }
    return HTTPResponse(json: [
      "allowed": .bool(web.logins.allowsStudyLinks), "links": .list(objects),
    ]
    )
  }

  func make() async throws -> HTTPResponse {
    let maker = try requireReader()
    let login = context.login
    guard login.kind == .token || login.isOrdinarySession else {
      throw Problem(403, "This session is too short to make a link.", advice: "Log in again.")
    }
    let body = try await context.body(keys: ["id", "recipient", "days"])
    let named = try body.text("recipient", bytes: 1...200).split(whereSeparator: \.isWhitespace)
      .joined(separator: " ")
    guard !named.isEmpty else { throw Problem(400, "'recipient' must say who gets the link.") }
    let days = body.has("days") ? try body.number("days", in: 1...Self.maximumDays) : Self.usualDays
    try await Site.retrying { try await web.siteLogins.sync() }
    guard case let permission = web.logins.linkPermission, !permission.isEmpty else {
      throw Problem(
        403, "Links are off at this site.",
        advice: "An officer can allow them with 'sfmedir admin web admit --links'.")
    }
    let series = try await study(body.id("id"))
    let central = series[0].row.file
    let secret = Runtime.entropy.bytes(32).hex
    let code = LinkCodes.newCode()
    var link = WebLogin(
      kind: .studyLink, digest: sha256(Array(secret.utf8)), person: maker.uri, title: login.title,
      name: Self.withoutPatient(named, of: central),
      endsAt: (web.logins.now + Duration.days(Int(days))).milliseconds, keyDigest: login.keyDigest,
      isService: login.isService)
    link.studyLink = StudyLink(
      studyID: central.studyID, patientID: central.patientID,
      codeDigest: LinkCodes.digest(of: code, secret: secret), visitKey: Runtime.entropy.bytes(32),
      permission: permission)
    link.purpose = "study link \(link.id)"
    if login.kind == .token {
      // The revocation of a stolen token must end what it has made.
      link.parent = login.digest
      link.endsAt = min(link.endsAt, login.endsAt)
    }
    try await web.record(
      "made a study link", of: link, files: series.map(\.row.file.fileID),
      "until \(timeText(link.end))")
    // An officer may end the login or all links meanwhile, also at another server.
    let issued = try await web.siteLogins.issue(link, secret: secret) {
      try context.requireLogin()
      guard web.logins.linkPermission == permission else {
        throw Problem(403, "Links are off now.")
      }
    }
    var json = json(issued.token)
    json["url"] = .string(web.settings.url + RecipientRoutes.path(of: secret))
    json["code"] = .string(code)
    return HTTPResponse(status: 201, json: json)
  }

  func revoke() async throws -> HTTPResponse {
    // Another server may have made the link a moment ago. An outage must not prevent its end here.
    if !own.contains(where: { $0.id == context.names[0] }) {
      try await Site.retrying { try await web.siteLogins.sync() }
    }
    guard let link = own.first(where: { $0.id == context.names[0] }) else {
      throw Problem(404, "You have no such link.")
    }
    try? await web.record("revoked a study link", of: link, "from \(context.request.peer)")
    try await web.siteLogins.end { $0.digest == link.digest }
    return HTTPResponse(status: 204)
  }

  /// Returns the person with only the role that a link needs.
  @discardableResult private func requireReader() throws(Problem) -> Identity {
    let person = context.site.person
    guard person.roles.contains(.reader),
      let reader = Identity(cluster: person.cluster, roles: [.reader], node: person.node)
    else { throw Problem(403, "This needs the role reader.") }
    return reader
  }

  /// Returns the series of a study. Throws unless it can be handed over.
  private func study(_ id: [UInt8]) async throws -> [SeriesFiles] {
    guard Subject(id)?.level == .study else {
      throw Problem(400, "A link opens a whole study, so 'id' must be a case's 'study_id'.")
    }
    let all = try await context.site.seriesFiles(of: id)
    let series = all.filter { $0.row.site == web.identity.site }
    guard !all.isEmpty else { throw RPCError(.notStored, "") }
    guard !series.isEmpty else { throw Problem(403, "Only its own site can hand a study over.") }
    try Media.check(series)
    return series
  }

  /// Returns a recipient without the patient's names and ids, which no erasure could take out of
  /// the audit.
  private static func withoutPatient(_ recipient: String, of file: FileEntry) -> String {
    func keys(_ text: String) -> [String] {
      var found: [String] = []
      for part in text.split(whereSeparator: { $0 == "^" || $0 == "=" }) {
        let key = PatientTraits(name: String(part), birthDate: "", sex: "").nameKey
        // An initial tells nothing, but a Chinese character does.
        for word in key.split(separator: " ") where word.utf8.count > 1 {
          found.append(String(word))
        }
      }
      return found
    }
    let aliases: [PatientAlias] =
      [PatientAlias(statedIn: file.metadata ?? FileMetadata())] + (file.patient?.aliases ?? [])
    let telling = Set(aliases.flatMap { keys($0.name) + keys($0.id) })
    let mark = "[patient]"
    var words: [String] = []
    for word in recipient.split(separator: " ").map({ String($0) }) {
      if telling.isDisjoint(with: keys(word)) {
        words.append(word)
      } else if words.last != mark {
        words.append(mark)
      }
    }
    return words == [mark] ? "the patient" : words.joined(separator: " ")
  }

  private func json(_ link: WebLogin) -> JSONObject {
    let wrong = LinkCodes(web: web).wrongCodes(of: link)
    return [
      "id": .string(link.id), "study_id": .string(link.studyLink?.studyID.hex ?? ""),
      "recipient": .string(link.name), "created_at": .time(link.createdAt),
      "ends_at": .time(link.endsAt), "wrong_codes": JSONValue(wrong),
      "locked": .bool(wrong >= LinkCodes.maximumWrong),
    ]
  }
}

extension WebLogin {
  /// Whether a file is of this link's study, and that study still of the same person. A merge keeps
  /// the person; a move or a split does not.
  func reaches(_ file: FileEntry, at web: WebContext) -> Bool {
    guard let studyLink, file.site == web.identity.site, file.studyID == studyLink.studyID else {
      return false
    }
    return ([file.patientID] + (file.patient?.formerIDs ?? [])).contains(studyLink.patientID)
  }
}

extension WebContext {
  /// Writes an entry about a study link to the audit, in the name of its maker.
  func record(_ action: String, of link: WebLogin, files: [[UInt8]] = [], _ detail: String)
    async throws
  {
    let study = link.studyLink?.studyID.hex ?? ""
    try await audit.record(
      AuditEvent(
        action: action, person: link.person, files: files,
        detail: "link \(link.id), study \(study), \(detail), for \(link.name)"))
  }
}
