import Base
import Dicom
import HTTP
import ImagePipeline
import Messages
import RPC

/// The catalogue. A case is a series, and the id of any of its files names it.
struct CaseRoutes {
  let visit: Visit

  private static let maximumSeriesOfStudy: UInt32 = 200

  func list() async throws -> HTTPResponse {
    let parameters = try visit.parameters(Parameters.filters + ["limit", "after"])
    let after = try parameters.number("after", in: 1...UInt64.max) ?? 0
    let reply = try await visit.site.list(
      ListSeriesRequest(
        filter: try parameters.filter(),
        limit: UInt32(try parameters.number("limit", in: 1...500) ?? 50),
        after: after, withCounts: after == 0))
    var json: JSONObject = [
      "cases": .list(reply.series.map { CaseSummary($0).json(at: visit.web) }),
      "next": reply.next == 0 ? .null : .string("\(reply.next)"),
    ]
    if let counts = reply.counts {
      (json["total"], json["total_is_partial"]) = (JSONValue(counts.series), .bool(counts.partial))
      json["counts"] = .list(
        counts.values.map {
          ["filter": .string($0.filter), "value": .string($0.value), "cases": JSONValue($0.series)]
        })
    }
    return HTTPResponse(json: json)
  }

  func describe() async throws -> HTTPResponse {
    let reply = try await visit.site.list(
      ListSeriesRequest(withFiles: true, fileIDs: [try visit.id()]))
    guard let series = reply.series.first else { throw RPCError(.notStored, "") }
    let row = CaseSummary(series)
    var study = [series]
    if !row.dicom.studyUid.isEmpty {
      let filter = SeriesFilter(owners: [row.file.owner], names: [row.dicom.studyUid])
      // Equal UIDs must not join two patients.
      study = try await visit.site.list(
        ListSeriesRequest(filter: filter, limit: Self.maximumSeriesOfStudy)
      )
      .series.filter { $0.central?.tags?.patient.id == row.tags.patient.id }.reversed()
    }
    return HTTPResponse(json: [
      "case": .object(row.json(at: visit.web)),
      "files": .list(
        reply.files.map {
          let tags = $0.tags ?? FileMetadata()
          var file: JSONObject = [
            "id": .string($0.fileID.hex),
            "frames": JSONValue(tags.width == 0 ? 0 : max(1, tags.frames)),
          ]
          if let geometry = tags.frameGeometry {
            file["frame_order"] = .array(geometry.order.map { JSONValue($0 + 1) })
            file["middle_frame"] = JSONValue(geometry.middles[0] + 1)
          }
          return file
        }),
      "study": .list(study.map { CaseSummary($0).json(at: visit.web, withReport: false) }),
    ])
  }
}

extension CaseSummary {
  func json(at web: WebContext, withReport: Bool = true) -> JSONObject {
    let ownSite = web.identity.site
    let (tags, dicom) = (tags, dicom)
    var json = JSONObject()
    let texts: KeyValuePairs<String, String> = [
      "id": file.fileID.hex, "site": site, "patient": patient, "age": dicom.age, "sex": dicom.sex,
      "date": date, "modality": dicom.modality, "plane": dicom.plane, "body_part": dicom.bodyPart,
      "study_description": dicom.studyDescription, "series_description": dicom.seriesDescription,
      "accession": site == ownSite ? dicom.accession : "", "study_uid": dicom.studyUid,
      "series_uid": dicom.seriesUid, "file_name": tags.fileName, "format": tags.format,
    ]
    for (key, text) in texts { json.append(new: key, .string(text)) }
    let numbers: KeyValuePairs<String, UInt64> = [
      "width": UInt64(tags.width), "height": UInt64(tags.height), "files": series.files,
      "slices": series.slices, "bytes": series.bytes,
    ]
    for (key, number) in numbers { json.append(new: key, JSONValue(number)) }
    json.append(new: "own", .bool(site == ownSite))
    json.append(new: "labels", .object(labels))
    if withReport { json.append(new: "report", .string(series.labels[Label.report] ?? "")) }
    return json
  }
}
