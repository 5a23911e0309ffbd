// Produces on a stream with node:http2, on which grpc-js is built. The arguments are as for grpc_tls.py.
import {readFileSync} from 'node:fs';
import {connect} from 'node:http2';

const [ca, key, cert] = process.argv.slice(3).map((file) => readFileSync(file));
const session = connect('https://' + process.argv[2], {ca, key, cert});
session.request({':method': 'POST', ':path': '/log.v1.Log/ProduceStream', 'content-type': 'application/grpc', te: 'trailers'})
  .on('trailers', (trailers) => console.log(trailers['grpc-status'])).on('close', () => session.close())
  .resume().end('\0\0\0\0\x05\n\x03\n\x01a');
