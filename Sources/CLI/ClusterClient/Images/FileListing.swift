import Base
import Messages
import RPC
import SiteClient
import SiteMessages

extension ClusterConnection {
  /// Returns the ids of all files of the patient, study, series or file whose id begins with
  /// `prefix`. The lookup needs the role `uploader`. The complete id of a file or an object is
  /// returned without a lookup, so that officers and auditors can use it without that role.
  package func fileIDs(of prefix: IDPrefix) async throws -> [[UInt8]] {
    if let whole = prefix.whole, Subject(whole)?.level ?? .file == .file { return [whole] }
    try require(.uploader)
    let site = try site(.imageOwner)
    let id = try await IDCompletion(site, at: .imageOwner)(prefix)
    return try await site.fileIDs(of: SubjectTarget(name: .id(id))).map(\.bytes)
  }
}

extension SubjectCounts {
  /// Adds the numbers of patients, studies and series to a JSON line.
  package func add(to line: inout JSONObject) {
    line["patients"] = JSONValue(patients)
    line["studies"] = JSONValue(studies)
    line["series"] = JSONValue(series)
  }
}
