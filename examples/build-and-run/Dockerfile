FROM busybox AS build
ARG TITLE=Hello
COPY index.html /src/
RUN mkdir /site && sed "s/@TITLE@/$TITLE/" /src/index.html >/site/index.html

FROM nginx
COPY --from=build /site/ /usr/share/nginx/html/
