import Base

extension JSONObject {
  /// This object with "file" replaced by "image" in all keys, as scripts expect them: `lost_images`
  /// for the field `lost_files`.
  var withImageKeys: JSONObject {
    var renamed = JSONObject()
    for key in keys {
      var value = self[key]
      if case .object(let inner) = value { value = .object(inner.withImageKeys) }
      renamed[key.withImageKeys] = value
    }
    return renamed
  }
}

extension String {
  /// This JSON key, or list of keys, with "file" replaced by "image", as in
  /// ``JSONObject/withImageKeys``.
  var withImageKeys: String { replacing("file", with: "image") }
}
