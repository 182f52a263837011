import Base
import Dicom
import Monitoring

/// Serves a build of the web viewer OHIF, and describes studies for its data source "dicomjson".
enum OHIF {
  /// OHIF needs inline scripts and WebAssembly. It may reach no other server.
  private static let policy =
    "default-src 'self' 'unsafe-inline' 'unsafe-eval' blob: data:; object-src 'none'; "
    + "base-uri 'self'; form-action 'none'; frame-ancestors 'none'"
  private static let maximumFileBytes = 64 << 20
  /// A file can claim any number of frames.
  private static let maximumFrames = 5000

  /// Blocks on the disk.
  static func file(_ parts: [String], in folder: String) -> HTTPResponse {
    guard parts.allSatisfy({ !$0.isHiddenName && !$0.utf8.contains(0) }) else {
      return HTTPResponse(.notFound)
    }
    let name = parts.first == "viewer" ? "index.html" : parts.joined(separator: "/")
    let bytes: [UInt8]? =
      switch name {
      case "app-config.js": PackageResources.ohif_js
      // The service worker would keep files in the browser.
      case "init-service-worker.js": []
      default: try? RegularFile.contents(of: "\(folder)/\(name)", maximumBytes: maximumFileBytes)
      }
    guard let bytes else { return HTTPResponse(.notFound) }
    var response = HTTPResponse(file: name, bytes)
    response.fields["Content-Security-Policy"] = policy
    return response
  }

  struct Instance: Sendable {
    let url: String
    var metadata = JSONObject()

    init(_ file: [UInt8], url: String) throws {
      self.url = url
      let dataSet = try ImageUser.attributes(of: file).dataSet
      for (name, tag) in attributes { metadata[name] = value(of: tag, in: dataSet) }
    }
  }

  /// The patient's name is replaced by the warning, which OHIF shows in its place.
  static func manifest(_ instances: [Instance]) -> JSONObject {
    var series: [(metadata: JSONObject, entries: [JSONObject])] = []
    var spareFrames = maximumFrames
    for instance in instances {
      var metadata = instance.metadata
      metadata["PatientName"] = "OTHER PATIENT"
      metadata["PatientID"] = "OTHER PATIENT"
      let frames = max(1, min(Int(metadata.integer("NumberOfFrames") ?? 1), spareFrames))
      spareFrames -= frames
      let entries = (1...frames).map { frame -> JSONObject in
        let url = "dicomweb:\(instance.url)" + (frames > 1 ? "?frame=\(frame)" : "")
        return ["metadata": .object(metadata), "url": .string(url)]
      }
      let key = "SeriesInstanceUID"
      if let index = series.firstIndex(where: { $0.metadata[key] == metadata[key] }) {
        series[index].entries += entries
      } else {
        series.append((metadata, entries))
      }
    }
    var study = part(
      of: series.first?.metadata, "StudyInstanceUID", "StudyDate", "PatientName", "PatientID")
    study["StudyDescription"] = "OTHER PATIENT, NOT FOR DIAGNOSIS"
    study["NumInstances"] = JSONValue(instances.count)
    study["Modalities"] = series.first?.metadata["Modality"]
    study["series"] = .list(
      series.map { metadata, entries in
        var one = part(
          of: metadata, "SeriesInstanceUID", "SeriesNumber", "SeriesDescription", "Modality")
        one["instances"] = .list(entries)
        return one
      })
    return ["studies": .list([study])]
  }

  private static func part(of metadata: JSONObject?, _ keys: String...) -> JSONObject {
    keys.reduce(into: JSONObject()) { $0[$1] = metadata?[$1] }
  }

  private static func value(of tag: DicomTag, in dataSet: DataSet) -> JSONValue? {
    if tag.vr == .us || tag.vr == .is { return dataSet.integer(tag).map { JSONValue($0) } }
    guard let text = dataSet.string(tag)?.unicodeScalars.prefix(128) else { return nil }
    let values = text.split(separator: "\\").compactMap { part -> JSONValue? in
      guard tag.vr == .ds else { return .string(String(part)) }
      return Double(String(part).filter { $0 != " " }).flatMap { $0.isFinite ? .number($0) : nil }
    }
    return values.count > 1 ? .array(values) : values.first
  }

  private static let attributes: KeyValuePairs<String, DicomTag> = [
    "SOPClassUID": .classUID, "SOPInstanceUID": .instanceUID, "SeriesInstanceUID": .seriesUID,
    "StudyInstanceUID": .studyUID, "StudyDate": .studyDate, "Modality": .modality,
    "SeriesNumber": .seriesNumber, "SeriesDescription": .seriesDescription,
    "InstanceNumber": .instanceNumber, "ImageType": .imageType, "Rows": .rows, "Columns": .columns,
    "NumberOfFrames": .numberOfFrames, "SamplesPerPixel": .samplesPerPixel,
    "PhotometricInterpretation": .photometricInterpretation, "BitsAllocated": .bitsAllocated,
    "BitsStored": .bitsStored, "HighBit": .highBit, "PixelRepresentation": .pixelRepresentation,
    "SliceThickness": DicomTag(0x0018, 0x0050, .ds),
    "ImagePositionPatient": DicomTag(0x0020, 0x0032, .ds),
    "ImageOrientationPatient": DicomTag(0x0020, 0x0037, .ds),
    "FrameOfReferenceUID": DicomTag(0x0020, 0x0052, .ui),
    "PlanarConfiguration": DicomTag(0x0028, 0x0006, .us),
    "PixelSpacing": DicomTag(0x0028, 0x0030, .ds),
    "WindowCenter": DicomTag(0x0028, 0x1050, .ds),
    "WindowWidth": DicomTag(0x0028, 0x1051, .ds),
    "RescaleIntercept": DicomTag(0x0028, 0x1052, .ds),
    "RescaleSlope": DicomTag(0x0028, 0x1053, .ds),
  ]
}
